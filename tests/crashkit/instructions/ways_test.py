"""Each way in which a program can make a store durable is seen, and so is its absence."""
import json
import subprocess
import unittest

from instruction_run import (BUILDS, HERE, IO, IS_FULL, NO_VERDICT, OK, VIOLATION, InstructionRun)


class Ways(InstructionRun):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        (cls.top / "elsewhere").mkdir()
        for library in "liblinked.so", "libloaded.so":
            cls.compile(BUILDS[1], HERE / "job_library.c", library, "-shared", "-fPIC", "-s")
        cls.programs = []
        for build in BUILDS if IS_FULL else BUILDS[1:2]:
            cls.programs.append("./" + "".join(build))
            cls.compile(build, HERE / "one_job.c", cls.programs[-1], "-fPIE", "-pie", "-L.",
                        "-llinked", "-lpmem", "-lpmem2", "-Wl,-rpath,$ORIGIN")

    def job(self, code, way, mode, *options, program=None):
        program = program or self.programs[0]
        return self.crash(code, f"{program} {way} {mode} FILE",
                          f"EARLY_POOL=$1 exec {self.programs[0]} check", "--fixes", "0", *options)

    def judge(self, *ways):
        for way in ways:
            for program in self.programs:
                with self.subTest(way=way, program=program):
                    self.assertNotIn("not traced", self.job(OK, way, "right", program=program))
                    self.assertIn("the job is counted and not there",
                                  self.job(VIOLATION, way, "faulty", program=program))

    def test_every_addressing_mode(self):
        self.judge("store_and_persist", "scaled_index", "relative_to_rip", "relative_to_fs",
                   "address_of_32_bits", "absolute_address")

    def test_what_needs_a_fence(self):
        self.judge("non_temporal_vector", "clflush_is_no_fence")

    def test_a_locked_instruction_is_a_fence(self):
        self.judge("locked_on_the_stack", "locked_in_the_file", "exchange", "mutex", "spin_lock",
                   "libatomic")

    def test_a_fence_covers_only_its_own_thread(self):
        self.judge("fence_of_another_thread", "libpmem_in_two_threads")

    def test_instructions_beside_libpmem(self):
        self.judge("own_fence_after_libpmem", "libpmem_after_own_flush")

    def test_stripped_shared_libraries(self):
        self.judge("linked_library", "loaded_library")

    def test_libpmem2_tears_by_cache_lines(self):
        self.judge("libpmem2_persist", "libpmem2_copy")

    def test_the_program_keeps_its_signals_mappings_and_reads(self):
        self.judge("own_fault_handler", "blocked_signals", "in_a_signal_handler", "mapped_anew",
                   "read_into_the_file", "receive_into_the_file", "written_to_the_file")

    def test_many_stores_before_the_first_flush(self):
        self.judge("after_many_stores")
        self.assertIn("limit: not all stores", self.job(OK, "after_many_stores", "right"))

    def test_stores_without_an_order_are_named_as_a_limit(self):
        self.assertIn("limit: until the program's first own flush",
                      self.job(VIOLATION, "ordered_before_libpmem", "faulty"))
        self.job(OK, "ordered_before_libpmem", "right")

    def test_an_early_acknowledgement_in_output_that_is_overwritten(self):
        workload = f"{self.programs[0]} reopened_output %s FILE"
        checker = f"grep -v open | {self.programs[0]} check"
        for options in (), ("--printed-only",):
            self.crash(OK, workload % "right", checker, *options)
            self.assertIn("source: the acknowledgement comes before the clwb",
                          self.crash(VIOLATION, workload % "faulty", checker, *options))

    def test_a_flush_after_a_later_durable_store_is_too_late(self):
        # With one image at each crash point, the count is durable in the first one that fails.
        report = self.job(VIOLATION, "flushed_too_late", "faulty", "--images", "1")
        self.assertRegex(report, "source: a flush is missing after the store .* flushed_too_late")

    def test_unflushed_lines_do_not_hide_a_missing_fence_from_the_first_pass(self):
        # The count of images tells the pass: the first has at most 12 at each crash point.
        for seed in range(1, 9):
            self.job(VIOLATION, "among_unflushed_lines", "faulty", "--seed", str(seed),
                     "--violations", "1", "--json", "report.json")
            report = json.loads((self.top / "report.json").read_text())
            self.assertLessEqual(report["images_distinct"], 12, f"seed {seed}")
        self.job(OK, "among_unflushed_lines", "right", "--images", "40")

    def test_a_system_call_that_the_tracing_has_broken_gives_no_verdict(self):
        self.job(OK, "stream_buffer_in_the_file", "right")
        for options in (), ("--printed-only",):
            self.assertIn("failed with EFAULT",
                          self.job(NO_VERDICT, "stream_buffer_in_the_file", "faulty", *options))

    def test_a_workload_that_replaces_the_preloaded_library_is_told_so(self):
        report = self.job(IO, "store_and_persist", "right",
                          program=f"env LD_PRELOAD= {self.programs[0]}")
        self.assertIn("replaces LD_PRELOAD", report)

    def test_the_constructor_and_destructor_of_a_library(self):
        self.judge("in_a_destructor")
        early = f"env EARLY_POOL=FILE {self.programs[0]}"
        self.job(OK, "store_and_persist", "right", program=early)
        self.job(VIOLATION, "store_and_persist", "faulty", program=early)

    def test_the_tester_does_not_call_the_programs_malloc(self):
        self.compile(BUILDS[0], HERE / "pool_allocator.c", "allocator")
        self.assertNotIn("traced", self.crash(OK, "./allocator FILE", "cat", "--images", "2",
                                              "--workload-seconds", "100"))

    def test_hardware_transactions_are_named_as_a_limit(self):
        (self.top / "transaction.c").write_text('void unused(void) { asm("xbegin 1f; 1:"); }')
        self.compile(BUILDS[0], HERE / "resizing_table.c", "table", "transaction.c")
        self.assertIn("limit: a hardware transaction",
                      self.crash(OK, "./table insert FILE 1", "./table check"))

    def test_a_stripped_program(self):
        subprocess.run(["strip", "-o", "stripped", self.programs[0]], cwd=self.top, check=True)
        self.job(OK, "store_and_persist", "right", program="./stripped")
        self.assertIn("a flush is missing after the store by stripped+0x",
                      self.job(VIOLATION, "store_and_persist", "faulty", program="./stripped"))

    def test_flushes_that_cannot_be_seen_give_no_verdict(self):
        reasons = {"generated_code": "generated at run time", "flush_in_a_child": "forked process"}
        for way, reason in reasons.items():
            for mode in "right", "faulty":
                with self.subTest(way=way, mode=mode):
                    report = self.job(NO_VERDICT, way, mode)
                    self.assertIn(reason, report)
                    self.assertNotIn("counted and not there", report)
                    self.assertEqual(list(self.images.glob("violation-*")), [])

    def test_a_static_program_gives_no_verdict(self):
        self.compile(BUILDS[1], HERE / "resizing_table.c", "static", "-static")
        self.assertIn("statically linked", self.crash(IO, "./static insert FILE", "./static check"))

    def test_calls_only_says_what_it_has_left_out(self):
        self.assertIn("flush instructions were not traced",
                      self.job(VIOLATION, "own_fence_after_libpmem", "right", "--calls-only"))

    def test_a_second_mapped_file_is_no_plain_pass(self):
        report = self.job(OK, "second_file", "right", "--json", "report.json")
        self.assertRegex(report, "a second mapped file was not tested.*elsewhere/second")
        remarks = json.loads((self.top / "report.json").read_text())["remarks"]
        self.assertTrue(any("elsewhere/second" in remark["where"] for remark in remarks), remarks)

    def test_stores_of_every_form_are_executed_and_recorded(self):
        self.compile(BUILDS[1], HERE / "store_forms.c", "forms")
        # After the acknowledgement, the only possible image is the file itself.
        (self.top / "same.sh").write_text(f'[ -z "$(cat)" ] || cmp "$1" {self.file}')
        report = self.crash(OK, "./forms FILE", "sh same.sh", "--images", "4")
        self.assertNotIn("traced", report)


if __name__ == "__main__":
    unittest.main()
