"""cinnabar crash run --dir on Debian's PostgreSQL, MariaDB and fio, with the default budgets.

The servers listen on Unix sockets only. Each test prints the time of its verdict.
"""
import glob
import os
import pwd
import sys
import time
import unittest

from directory_run import FULL, OK, VIOLATION, DirectoryRun

POSTGRES = max(glob.glob("/usr/lib/postgresql/*/bin"))
SERVER_USER = pwd.getpwnam("postgres") if os.getuid() == 0 else None
AS_SERVER = f"setpriv --reuid={SERVER_USER.pw_uid} --regid={SERVER_USER.pw_gid} --clear-groups" \
    if SERVER_USER else ""

# A new page is rebuilt from the log alone, so the table has one already.
CREATE_POSTGRES = """
    initdb --data-checksums --no-sync -D db
    echo "listen_addresses = ''
          shared_buffers = 2MB
          full_page_writes = $1" >> db/postgresql.conf
    echo "create table t(x int); insert into t values(0)" | postgres --single -D db postgres
    rm -r db/base/4"""
USE_POSTGRES = """
    pg_ctl -s -D db -l /dev/null -o "-k $PWD/run -c restart_after_crash=off" start
    seq 100 | sed 's/.*/insert into t values(&);/' | psql -X -h "$PWD/run" postgres || :
    pg_ctl -s -D db stop"""
# The server does not start with a lock file that the crash has left empty.
CHECK_POSTGRES = """
    acknowledged=$(grep -c INSERT || :)
    rm -f "$1/postmaster.pid"
    said=$(echo "select count(*) > $acknowledged as whole from t" |
           postgres --single -D "$1" postgres 2>&1) || :
    case $said in *'whole = "t"'*) exit 0; esac
    echo "$said" | grep -Eo '(ERROR|FATAL|PANIC).*' || echo "an acknowledged insert is lost"
    exit 1"""

MARIADB = """
    start() {
        socket=$PWD/run/socket${CINNABAR_SLOT-}
        rm -f "$socket"
        mariadbd --no-defaults --user="$(id -un)" --datadir="$(realpath "$1")" --skip-networking \\
            --socket="$socket" --pid-file="$socket.pid" --skip-grant-tables 2> "$socket.log" &
        until echo | sql 2> /dev/null; do kill -0 $! || { tail -5 "$socket.log"; exit 1; }
            sleep 0.05; done
    }
    sql() { mariadb --no-defaults -S "$socket" -N --unbuffered; }
    case $1 in
        create) mariadb-install-db --no-defaults --datadir="$PWD/db" --user="$(id -un)" > /dev/null
                start db; echo "create database d; create table d.t(x int); shutdown" | sql; wait;;
        use)    start db
                for n in 1 2 3; do echo "insert into d.t values($n); select $n;"; done | sql
                echo shutdown | sql; wait;;
        check)  lines=$(wc -l); start "$2"
                [ "$(echo "select count(*) from d.t" | sql)" -ge "$lines" ] || exit 1;;
    esac"""


class Servers(DirectoryRun):
    def verdict(self, code, workload, check, *options):
        begin = time.monotonic()
        text = self.crash(code, workload, check, *options)
        report = self.report()
        print(f"{self.id().split('.')[-1]}: {time.monotonic() - begin:.1f} s, "
              f"{report['crash_points']} crash points, {report['images_distinct']} images\n{text}",
              file=sys.stderr)
        return text

    def postgres(self, code, full_page_writes, *options):
        for name, script in (("create", CREATE_POSTGRES), ("use", USE_POSTGRES),
                             ("check", CHECK_POSTGRES)):
            self.write(name, f"    PATH={POSTGRES}:$PATH{script}")
        self.shell("mkdir run; chmod 755 . images; chmod 700 db")
        if SERVER_USER:
            self.shell("chown postgres: db run")
        self.shell(f"{AS_SERVER} sh -e create {full_page_writes} 2>&1")
        return self.verdict(code, f"{AS_SERVER} sh -e use", f"{AS_SERVER} sh -e check", *options)

    @unittest.skipUnless(FULL, "it takes minutes")
    def test_postgres_is_clean_even_if_calls_fail(self):
        self.postgres(OK, "on", "--fail", "sync,write")
        self.assertGreater(self.report()["failing_runs"], 40)

    @unittest.skipUnless(FULL, "it takes a minute")
    def test_postgres_without_full_page_writes_tears_a_page(self):
        text = self.postgres(VIOLATION, "off")
        self.assertIn("invalid page in block 0", text)
        self.assertRegex(text, "write to 'base/5/\\d+' .* is torn")

    @unittest.skipUnless(FULL, "it takes minutes")
    def test_mariadb_is_clean(self):
        self.write("mariadb", "    PATH=$PATH:/usr/sbin" + MARIADB)
        self.shell("mkdir run; sh mariadb create")
        self.verdict(OK, "sh mariadb use", "sh mariadb check", "--memory", "16G")

    def test_fio_with_libaio(self):
        check = 'f() { [ -z "$(cat)" ] || [ "$(tr -d x < "$1/data" | wc -c)" = 0 ]; }; f'
        for direct in ("0", "1"):
            for code, syncs in ((OK, "--fsync=2 --end_fsync=1"), (VIOLATION, "")):
                (self.db / "data").write_text("." * 32768)
                self.verdict(code, "fio --name=test --filename=db/data --size=32k --bs=4k "
                             f"--rw=randwrite --ioengine=libaio --iodepth=4 --direct={direct} "
                             f"--iodepth_batch_submit=2 --buffer_pattern=0x78 {syncs} > /dev/null; "
                             "echo written", check, *(() if FULL else ("--images", "3")))


if __name__ == "__main__":
    unittest.main()
