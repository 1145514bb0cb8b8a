package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	_ "dmalloc/internal/sys/sysmon" // the clients in this process are scheduled like those in the program
)

// binary is the program under test, which is built once for each run of the tests.
var binary string

// releaseToRecord replaces that program for TestRecord.
var releaseToRecord = flag.String("record", "", "the absolute path of a released program, whose fixtures TestRecord writes")

// roles are the programs that the test binary acts as, by the environment variable that selects each. A role gets the
// variable's value, and returns the exit status.
var roles = map[string]func(value string) int{}

func TestMain(m *testing.M) { os.Exit(testMain(m)) }

func testMain(m *testing.M) int {
	for variable, play := range roles {
		if value := os.Getenv(variable); value != "" {
			return play(value)
		}
	}

	_ = os.Setenv(memoryVariable, ampleMemory) // the name is valid

	// The tests wait for much of their time, so run one more than there are processors. The flag -parallel overrides this.
	_ = flag.Set("test.parallel", strconv.Itoa(runtime.GOMAXPROCS(0)+1))
	flag.Parse()
	if binary = os.Getenv(siteVariable); binary != "" || selectQuickTests() {
		return m.Run()
	}
	if binary = *releaseToRecord; binary != "" {
		return m.Run()
	}

	dir, err := os.MkdirTemp("", "dmalloc-bin-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)

	binary = filepath.Join(dir, "dmalloc")
	began := time.Now()
	if err := buildProgram(binary); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}

	status := m.Run()
	if err := declareProgramInputs(began); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return status
}

// processes lists the dmalloc processes whose environment or arguments name dir.
func processes(dir string) []string {
	var left []string
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		if _, err := strconv.Atoi(e.Name()); err != nil {
			continue
		}
		exe, err := os.Readlink(filepath.Join("/proc", e.Name(), "exe"))
		if err != nil || (exe != binary && exe != binary+"-bench") {
			continue
		}
		env, _ := os.ReadFile(filepath.Join("/proc", e.Name(), "environ"))
		if strings.Contains(string(env), dir) {
			cmd, _ := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
			left = append(left, e.Name()+" "+strings.ReplaceAll(string(cmd), "\x00", " "))
		}
	}
	return left
}

// memoryVariable makes the program see a machine of the given size. With ampleMemory, no test depends on the real one.
const (
	memoryVariable = "DMALLOC_TEST_MEMORY"
	ampleMemory    = "1024GiB"
)

// siteVariable tells the test binary that it runs inside a site. Its value is the path of the built program.
const siteVariable = "DMALLOC_TEST_SITE"

// tagsVariable adds build tags to the program under test. With "portable", these tests run on the fallbacks for macOS.
const tagsVariable = "DMALLOC_TEST_TAGS"
