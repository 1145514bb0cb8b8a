package main

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dmalloc/cmd/internal/flags"
)

// configure loads a node's settings from a file (none if it is empty), variables and flags.
func configure(t *testing.T, file string, environ []string, args ...string) (*nodeFlags, error) {
	t.Helper()
	f, cmd := new(nodeFlags), new(cobra.Command)
	f.add(cmd)
	flags.WrapNumbers(cmd)
	if file != "" {
		path := filepath.Join(t.TempDir(), "node.conf")
		if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		environ = append(environ, "DMALLOC_CONFIG="+path)
	}
	if err := cmd.ParseFlags(args); err != nil {
		t.Fatal(err)
	}
	f.sources = newNodeConfig(cmd.Flags(), environ)
	return f, f.sources.load()
}

func TestNodeConfigPrecedence(t *testing.T) {
	f, err := configure(t, "\ufeffDMALLOC_PEERS=file\r\nDMALLOC_HOST=file\r\nDMALLOC_DATA = file \r\nDMALLOC_TOKEN=secret\r\n"+
		"DMALLOC_ALLOW_ORIGIN=https://file\r\nDMALLOC_PUBLIC_URL=https://a, https://b\r\nDMALLOC_DEBUG=true\r\nDMALLOC_REPLICAS=\r\n",
		[]string{"DMALLOC_PEERS=env", "DMALLOC_HOST=env", "DMALLOC_DATA=", "DMALLOC_DEBUG=false", "DMALLOC_MEMORY=2GiB", "DMALLOC_LOG_LEVEL=WARN",
			"DMALLOC_PORT=tcp://10.0.0.1:7000", "DMALLOC_SERVICE_HOST=10.0.0.1", "DMALLOC_NODES=a:1", "DMALLOC_HTTP=http://a:2"},
		"--peers", "flag", "--allow-origin", "https://flag")
	if err != nil {
		t.Fatal(err)
	}
	if f.peers != "flag" || f.host != "env" || f.data != "file" || f.debug || f.memory != 2<<30 || f.logLevel.value != "warn" || f.http != "" ||
		!slices.Equal(f.origins, []string{"https://flag"}) || !slices.Equal(f.public, []string{"https://a", "https://b"}) ||
		f.sources.token() != "secret" || f.sources.flags.Changed("replicas") {
		t.Errorf("%+v", f)
	}
}

func TestEveryNodeFlagHasAVariableAndAKey(t *testing.T) {
	samples := map[string]string{"bool": "true", "int": "7", "size": "7MiB", "duration": "7s", "log-level": "error", "log-format": "json"}
	nodeCommand().Flags().VisitAll(func(flag *pflag.Flag) {
		value := samples[flag.Name] + samples[flag.Value.Type()]
		if value == "" {
			value = "sample"
		}
		if flag.Name == "config" {
			return
		}
		line := variableOf(flag.Name) + "=" + value
		environ := []string{"DMALLOC_JOIN=sample"}
		byFlag, _ := configure(t, "", environ, "--"+flag.Name+"="+value)
		byVariable, _ := configure(t, "", append(environ, line))
		byFile, _ := configure(t, line, nil)
		for _, f := range []*nodeFlags{byVariable, byFile} {
			if got, want := f.sources.flags.Lookup(flag.Name), byFlag.sources.flags.Lookup(flag.Name); !got.Changed || got.Value.String() != want.Value.String() {
				t.Errorf("%s gives %s, but the flag gives %s", line, got.Value, want.Value)
			}
		}
	})
}

func TestLaunchedNodesIgnoreTheEnvironment(t *testing.T) {
	for _, c := range []struct{ file, variable string }{{"", "DMALLOC_CONFIG=-"}, {"\ufeff\n {\"id\":1}", "A=b"}, {"", "DMALLOC_PEERS="}} {
		f, err := configure(t, c.file, []string{"DMALLOC_PEERS=a:1", "DMALLOC_DEBUG=true", "DMALLOC_MEMORY=bad", c.variable})
		if err != nil || !f.sources.launched || f.peers != "" || f.debug || string(f.sources.json) != c.file {
			t.Errorf("%+v: %v, %+v", c, err, f)
		}
	}
}

// The unit loads node.conf into the environment too, and expands OPTIONS itself.
func TestEarlierNodeConf(t *testing.T) {
	f, err := configure(t, "JOIN=127.0.0.1:7000\nJOIN=a:1\nOPTIONS=--host h\nGOGC=50\n", []string{"JOIN=a:1", "OPTIONS=--host h", "GOGC=50"}, "--host", "h")
	if err != nil || f.join != "a:1" {
		t.Errorf("%v, %+v", err, f)
	}
}

func TestNodeConfigErrors(t *testing.T) {
	for _, c := range []struct{ file, variable, want string }{
		{"\nDMALLOC_PEER=a", "DMALLOC_PEER=a", `node.conf:2: unknown setting "DMALLOC_PEER"; did you mean DMALLOC_PEERS?`},
		{"PEERS=a", "PEERS=a", "did you mean DMALLOC_PEERS?"},
		{"--log-level=info", "", "did you mean DMALLOC_LOG_LEVEL?"},
		{"DMALLOC_SEEDS=a", "DMALLOC_SEEDS=a", "`dmalloc node --help` lists"},
		{"OPTIONS=--debug", "", "node.conf:1: only the systemd unit reads OPTIONS"},
		{"DMALLOC_CONFIG=other", "", "cannot be set in a configuration file"},
		{"DMALLOC_HOST=a\nDMALLOC_HOST=b", "", "node.conf:2: DMALLOC_HOST is already set at "},
		{"#\nDMALLOC_REPLICAS=many", "DMALLOC_REPLICAS=many", `node.conf:2: invalid value "many" for DMALLOC_REPLICAS: expected an integer`},
		{"DMALLOC_DEBUG=maybe", "", "expected true or false"},
		{"#", "DMALLOC_LOG_LEVEL=loud", `the environment: invalid value "loud" for DMALLOC_LOG_LEVEL: expected debug, info, warn or error`},
		{"#\npeers: a", "", "node.conf:2: expected NAME=value"},
		{"DMALLOC_JOIN=a\n\nDMALLOC_REPLICAS=0", "", "node.conf:3)"},
	} {
		f, err := configure(t, c.file, []string{c.variable})
		if err == nil { // some values are checked later
			f.replicasGiven = true
			err = f.report(f.runStandalone(t.Context()))
		}
		if e, ok := err.(exit); !ok || e.status != exitUsage || !strings.Contains(e.Error(), c.want) {
			t.Errorf("%q: got %v, want %s", c.file, err, c.want)
		}
	}
}

func TestExposedTokensAreReported(t *testing.T) {
	upstream := filepath.Join(t.TempDir(), "upstream")
	if err := os.WriteFile(upstream, []byte("s3cret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		config string
		mode   os.FileMode
		want   int
	}{
		{"DMALLOC_HOST=a\n", 0o644, 0},
		{"DMALLOC_TOKEN=s3cret\n", 0o600, 0},
		{"DMALLOC_TOKEN=s3cret\n", 0o644, 1},
		{"DMALLOC_PAGER_HOSTS=a:1, b:1=" + upstream + "\n", 0o600, 0},
		{"DMALLOC_PAGER_HOSTS=a:1, b:1=" + upstream + "\n", 0o644, 1},
	} {
		f, err := configure(t, c.config, nil)
		if err = errors.Join(err, os.Chmod(f.config, c.mode), os.Chmod(upstream, c.mode)); err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		f.stderr = &log
		f.process(slog.LevelWarn)
		if got := log.String(); strings.Count(got, "accessible to other users") != c.want || strings.Contains(got, "s3cret") {
			t.Errorf("%q with mode %04o: want %d warnings without the token, got %q", c.config, c.mode, c.want, got)
		}
	}
}
