//go:build linux

package scripts

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// smallPlan has a budget that no test uses up, and one piece that can never fit in it.
const smallPlan = `
budget=100000
setup_foreground=(install) setup_background=()
always_foreground=(test) always_background=(lint)
defer foreground race 3 1
defer foreground huge 1 100000
defer background sim 1 1
`

// ciTree is a directory with the real runner of .ci, and a plan and steps that a test chooses.
type ciTree struct {
	t   *testing.T
	dir string
}

// newCITree returns a tree in which each step of smallPlan only records that it ran.
func newCITree(t *testing.T) ciTree {
	tree := ciTree{t, t.TempDir()}
	for _, file := range []string{"run", "runner.sh", "report.sh", "usage.sh", "functions.sh"} {
		install(t, "../../../.ci/"+file, filepath.Join(tree.dir, ".ci", file))
	}
	tree.write(".ci/environment.sh", "export work=$(mktemp -d)")
	tree.write(".ci/plan.sh", smallPlan)
	for _, step := range []string{"install", "test", "race", "huge"} {
		tree.step(step, `echo `+step+`$part >>foreground`)
	}
	for _, step := range []string{"lint", "sim"} {
		tree.step(step, `echo `+step+`$part >>background`)
	}
	tree.setCommits(0)
	return tree
}

func (c ciTree) write(path, text string) { write(c.t, filepath.Join(c.dir, path), text+"\n") }

func (c ciTree) step(name, script string) { c.write(".ci/steps/"+name+".sh", script) }

// setCommits installs a git that reports that many commits.
func (c ciTree) setCommits(n int) { c.write("bin/git", "#!/bin/sh\necho "+strconv.Itoa(n)) }

// run runs .ci/run, and returns its output after it has checked the exit status.
func (c ciTree) run(wantStatus int, args ...string) string {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), "bash", append([]string{".ci/run"}, args...)...)
	cmd.Dir = c.dir
	cmd.Env = append(os.Environ(), "PATH="+filepath.Join(c.dir, "bin")+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != wantStatus {
		c.t.Fatalf(".ci/run %q ended with %v, want status %d:\n%s", args, err, wantStatus, out)
	}
	return string(out)
}

// expectRecord checks the words that the steps have appended to a file.
func (c ciTree) expectRecord(file, want string) {
	c.t.Helper()
	text, err := os.ReadFile(filepath.Join(c.dir, file))
	if !errors.Is(err, fs.ErrNotExist) {
		check(c.t, err)
	}
	got := strings.Join(strings.Fields(string(text)), " ")
	if got != want {
		c.t.Errorf("the steps recorded %q in %s, want %q", got, file, want)
	}
}

// expectNotRun checks the pieces that the output lists as not run.
func expectNotRun(t *testing.T, output, want string) {
	t.Helper()
	_, rest, _ := strings.Cut(output, "use .ci/run all.\n")
	got, _, _ := strings.Cut(rest, "\n\n")
	if got != want {
		t.Errorf("the output lists %q as not run, want %q:\n%s", got, want, output)
	}
}

func TestGateRotatesThePiecesThatFit(t *testing.T) {
	t.Parallel()
	for commits, want := range map[int]string{
		0: "install1 test1 race1 race2 race3",
		2: "install1 test1 race3 race1 race2",
		3: "install1 test1 race1 race2 race3", // begins with the piece that does not fit
		5: "install1 test1 race2 race3 race1",
	} {
		t.Run(strconv.Itoa(commits), func(t *testing.T) {
			t.Parallel()
			tree := newCITree(t)
			tree.setCommits(commits)

			output := tree.run(0)
			tree.expectRecord("foreground", want)
			tree.expectRecord("background", "lint1 sim1")
			expectNotRun(t, output, "huge")
		})
	}
}

func TestAllIgnoresTheBudget(t *testing.T) {
	t.Parallel()
	tree := newCITree(t)
	tree.write(".ci/plan.sh", smallPlan+"budget=0")

	output := tree.run(0, "all")
	tree.expectRecord("foreground", "install1 test1 race1 race2 race3 huge1")
	tree.expectRecord("background", "lint1 sim1")
	expectNotRun(t, output, "")
}

func TestGateNeverSkipsTheStepsThatAlwaysRun(t *testing.T) {
	t.Parallel()
	tree := newCITree(t)
	tree.write(".ci/plan.sh", smallPlan+"budget=0")

	output := tree.run(0)
	tree.expectRecord("foreground", "install1 test1")
	tree.expectRecord("background", "lint1")
	expectNotRun(t, output, "race:1/3 race:2/3 race:3/3 huge sim")
}

// On a very busy machine, the deadline passes before the piece starts. The result is the same.
func TestGateStopsAPieceAtTheDeadline(t *testing.T) {
	t.Parallel()
	tree := newCITree(t)
	tree.write(".ci/plan.sh", smallPlan+"budget=4; deferred_foreground=(); deferred_background=(); defer foreground endless 1 0")
	tree.step("endless", "sleep 3600")

	expectNotRun(t, tree.run(0), "endless")
}

func TestAFailureInEitherLaneFailsTheRun(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"install", "test", "lint", "race", "sim"} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			tree := newCITree(t)
			tree.step(step, "echo the cause; false | cat; echo unreachable")

			output := tree.run(1)
			const want = "failed; its output ended with:\nthe cause\n\n"
			if !strings.Contains(output, want) {
				t.Errorf("the output lacks %q:\n%s", want, output)
			}
		})
	}
}

func TestThePartsOfAStepCoverItsListOnce(t *testing.T) {
	t.Parallel()
	tree := newCITree(t)
	tree.step("race", "seq 7 | this_part >>items")

	tree.run(0, "race:1/3", "race:2/3", "race:3/3", "race")
	tree.expectRecord("items", "1 4 7 2 5 3 6 1 2 3 4 5 6 7")
}

func TestWrongArgumentsAreExplained(t *testing.T) {
	t.Parallel()
	tree := newCITree(t)
	tree.step("race", "seq 7 | this_part")
	for _, c := range []struct {
		args   string
		status int
		says   string
	}{
		{"--help", 0, "race(3)"},
		{"rcae", 2, `there is no step "rcae"`},
		{"all test", 2, "all cannot be combined"},
		{"test:1/2", 2, "the step test has no parts"},
		{"race:2", 2, "such as race:1/3"},
		{"race:4/3", 2, "there is no part 4 of 3"},
		{"race:8/8", 1, "part 8 of 8 has nothing to run"},
		{"race:8/8", 1, "run: .ci/run race:8/8"},
	} {
		output := tree.run(c.status, strings.Fields(c.args)...)
		if !strings.Contains(output, c.says) {
			t.Errorf(".ci/run %s printed %q, want it to contain %q", c.args, output, c.says)
		}
	}
}

// A step that the plan omits would never run.
func TestThePlanHasEveryStep(t *testing.T) {
	t.Parallel()
	const listPieces = `source runner.sh; source plan.sh
		echo ${setup_foreground[@]} ${always_foreground[@]} ${deferred_foreground[@]}
		echo ${setup_background[@]} ${always_background[@]} ${deferred_background[@]}`
	cmd := exec.CommandContext(t.Context(), "bash", "-euc", listPieces)
	cmd.Dir = "../../../.ci"
	out, err := cmd.Output()
	check(t, err)

	planned := []string{"current"} // runs only on request
	for piece := range strings.FieldsSeq(string(out)) {
		step, _, _ := strings.Cut(piece, ":")
		planned = append(planned, step)
	}
	slices.Sort(planned)
	planned = slices.Compact(planned)

	files, err := os.ReadDir("../../../.ci/steps")
	check(t, err)
	var steps []string
	for _, file := range files {
		steps = append(steps, strings.TrimSuffix(file.Name(), ".sh"))
	}
	slices.Sort(steps)

	if !slices.Equal(planned, steps) {
		t.Errorf(".ci/plan.sh has the steps %q, want those in .ci/steps: %q", planned, steps)
	}
}
