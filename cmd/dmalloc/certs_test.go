package main

import (
	"strings"
	"testing"
)

// runCerts runs `dmalloc certs`, and returns what it prints.
func runCerts(t *testing.T, args ...string) (printed string, err error) {
	cmd := certsCommand()
	cmd.SetArgs(args)
	printed = printedBy(t, func() { err = cmd.Execute() })
	return printed, err
}

func TestRenewalWarnsOfDroppedHosts(t *testing.T) {
	dir := t.TempDir()
	if _, err := runCerts(t, dir, "--nodes", "2", "--hosts", "alpha,beta,10.0.0.2"); err != nil {
		t.Fatal(err)
	}

	for _, args := range [][]string{{dir, "--renew"}, {dir, "--renew", "--hosts", "ALPHA,beta,gamma,10.0.0.2"}} {
		if printed, err := runCerts(t, args...); err != nil || strings.Contains(printed, "warning") {
			t.Errorf("certs %v = %v, want no warning; it printed:\n%s", args, err, printed)
		}
	}

	const want = "no longer list 10.0.0.2,alpha,beta,"
	if printed, err := runCerts(t, dir, "--renew", "--hosts", "gamma"); err != nil || !strings.Contains(printed, want) {
		t.Errorf("a renewal with fewer hosts = %v, want success and %q; it printed:\n%s", err, want, printed)
	}
}

func TestCertsErrorsHaveNoGoNames(t *testing.T) {
	dir := t.TempDir()
	if _, err := runCerts(t, dir, "--nodes", "1"); err != nil {
		t.Fatal(err)
	}

	empty := t.TempDir()
	for _, args := range [][]string{{dir}, {empty, "--renew"}, {empty, "--show"}, {empty, "--browser"}, {empty, "--role", "admin"}} {
		if _, err := runCerts(t, args...); err == nil || strings.HasPrefix(err.Error(), "certs.") {
			t.Errorf("certs %v = %v, want an error that does not begin with a Go name", args, err)
		}
	}
}
