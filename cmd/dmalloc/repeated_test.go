package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func TestNodeConfigEntriesThatDisagree(t *testing.T) {
	pairs := [][2]string{
		{"DMALLOC_JOIN=a:1", "JOIN=b:1"},
		{"DMALLOC_TOKEN=a", "DMALLOC_TOKEN=b"},
		{"DMALLOC_HOST=a", "DMALLOC_HOST="},
	}
	f, _ := configure(t, "", nil)
	for name := range f.sources.named {
		if name != configVariable {
			pairs = append(pairs, [2]string{name + "=1", name + "=0"})
		}
	}

	for _, lines := range pairs {
		for first := range 2 {
			file := lines[first] + "\n" + lines[1-first]
			// The systemd unit also loads the file into the environment.
			for _, environ := range [][]string{nil, {lines[first], lines[1-first]}} {
				if _, err := configure(t, file, environ); err == nil || !strings.Contains(err.Error(), "node.conf:2: ") ||
					!strings.Contains(err.Error(), "is already set at") {
					t.Errorf("%q with the environment %q: got %v, want a refusal of line 2", file, environ, err)
				}
			}
		}
	}
}

// In every command, a repeated option has exactly its last value, and a repeated list has all of its values.
func TestOptionsThatDisagree(t *testing.T) {
	samples := [][2]string{
		{"1", "2"}, {"1s", "2s"}, {"true", "false"}, {"info", "warn"}, {"json", "csv"},
		{"json", "text"}, {"majority", "all"}, {"on", "off"}, {"a.dot", "b.dot"},
	}
	first, second, last := allFlags(root()), allFlags(root()), allFlags(root())
	for name, flag := range last {
		tested := false
		for _, values := range samples {
			a, b := values[0], values[1]
			_, isList := flag.Value.(pflag.SliceValue)
			if isList || strings.HasSuffix(flag.Usage, "repeatable") {
				got, valid := setAll(first[name], a, b)
				if !valid {
					continue
				}
				if !strings.Contains(got, a) || !strings.Contains(got, b) {
					t.Errorf("%s: %s and %s give the list %s", name, a, b, got)
				}
				tested = true
				break
			}

			wantA, validA := setAll(flag, a)
			wantB, validB := setAll(flag, b)
			if !validA || !validB || wantA == wantB {
				continue
			}
			gotB, _ := setAll(first[name], a, b)
			gotA, _ := setAll(second[name], b, a)
			if gotA != wantA || gotB != wantB || strings.Contains(gotB, wantA) {
				t.Errorf("%s: %s and %s give %s, and %s in the other order; want the last value", name, a, b, gotB, gotA)
			}
			tested = true
			break
		}
		if !tested {
			t.Errorf("%s accepts no pair of the samples; add one", name)
		}
	}
}

// allFlags returns the flags of a command and its subcommands, by names such as "dmalloc up --data".
func allFlags(cmd *cobra.Command) map[string]*pflag.Flag {
	all := map[string]*pflag.Flag{}
	var visit func(*cobra.Command)
	visit = func(c *cobra.Command) {
		c.Flags().VisitAll(func(f *pflag.Flag) { all[c.CommandPath()+" --"+f.Name] = f })
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(cmd)
	return all
}

// setAll gives a flag each value in turn, and returns the result.
func setAll(f *pflag.Flag, values ...string) (result string, valid bool) {
	for _, v := range values {
		if f.Value.Set(v) != nil {
			return "", false
		}
	}
	return f.Value.String(), true
}

func TestPagerHostsThatDisagree(t *testing.T) {
	withToken := func(address, token string) string {
		file := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
			t.Fatal(err)
		}
		return address + "=" + file
	}
	entry := withToken("hq:8000", "one")
	for other, refused := range map[string]bool{
		withToken("hq:8000", "two"): true,
		withToken("HQ:8000", "two"): true,
		"hq:8000":                   true,
		withToken("hq:8000", "one"): false,
		withToken("hq:8001", "two"): false,
	} {
		for _, given := range [][]string{{entry, other}, {other, entry}} {
			if _, err := readPagerHosts(given); (err != nil) != refused {
				t.Errorf("%q: got %v, want a refusal: %v", given, err, refused)
			}
		}
	}
}
