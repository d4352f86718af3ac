// The examples behave as bindings/go/README.md says.

package tests

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// example returns the path of a built example.
func example(t *testing.T, name string) string {
	directory := os.Getenv("CINNABAR_GO_EXAMPLES")
	if directory == "" {
		t.Skip("CINNABAR_GO_EXAMPLES does not name the directory of the built examples")
	}
	return filepath.Join(directory, name)
}

func TestManualFirstExample(t *testing.T) {
	directory := t.TempDir()
	for run := 1; run <= 2; run++ {
		command := exec.Command(example(t, "first"))
		command.Dir, command.Stderr = directory, os.Stderr
		if output, err := command.Output(); err != nil || string(output) != fmt.Sprintln("run", run) {
			t.Fatalf("%v: %s", err, output)
		}
	}
}

func TestManualFirstExampleStartsNoEmptyLogInDoubt(t *testing.T) {
	command := exec.Command(example(t, "first"))
	command.Dir = t.TempDir()
	must(t, os.Symlink("snapshots", filepath.Join(command.Dir, "snapshots")))
	output, _ := command.CombinedOutput()
	if _, err := os.Stat(filepath.Join(command.Dir, "raft.pool")); !os.IsNotExist(err) {
		t.Fatalf("the pool was created: %s", output)
	}
}

func submatches(pattern, text string) string {
	var all strings.Builder
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all.WriteString(match[1])
	}
	return all.String()
}

// The commands of the manual run as they are, but on loopback addresses of this process.
func TestManualLostMachine(t *testing.T) {
	directory := t.TempDir()
	must(t, os.Symlink(example(t, "kv"), filepath.Join(directory, "kv")))
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is not installed")
	}
	manual, err := os.ReadFile("../../bindings/go/README.md")
	must(t, err)
	section := submatches(`(?s)\n## Surviving the loss of a machine\n(.*?)\n## `, string(manual))
	script, want := submatches("(?s)```sh\n(.*?)```", section), submatches(`# prints: (.*\n)`, section)
	if want == "" {
		t.Fatal("the manual has no such section")
	}

	limited, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	script = strings.ReplaceAll(script, "127.0.0.", loopbackNetwork())
	shell := exec.CommandContext(limited, "bash", "-e", "-c", script)
	shell.Dir, shell.Env = directory, append(os.Environ(), "no_proxy=*")
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	// With a pipe, Run would also wait for the members of a script that has failed.
	output, err := os.Create(filepath.Join(directory, "output"))
	must(t, err)
	defer output.Close()
	shell.Stdout = output
	must(t, shell.Start())
	ended := shell.Wait()
	syscall.Kill(-shell.Process.Pid, syscall.SIGKILL)
	if got, _ := os.ReadFile(output.Name()); ended != nil || string(got) != want {
		logs, _ := filepath.Glob(filepath.Join(directory, "*.log"))
		for _, path := range logs {
			text, _ := os.ReadFile(path)
			t.Logf("%s:\n%s", filepath.Base(path), text)
		}
		t.Fatalf("the script (%v) has printed %q; want %q", ended, got, want)
	}
}
