package certs

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"dmalloc/message"
)

// Other programs can read the client's certificate, its key and the CA certificate from the file.
func TestBrowser(t *testing.T) {
	dir := makeTestCerts(t, 1)
	path, password, err := browserAt(dir, monday)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	openssl, err := exec.LookPath("openssl")
	if err != nil {
		t.Skip("openssl is not installed")
	}
	out, err := exec.Command(openssl, "pkcs12", "-in", path, "-passin", "pass:"+password, "-nodes").CombinedOutput()
	text := string(out)
	if err != nil || strings.Count(text, "BEGIN CERTIFICATE") != 2 || strings.Count(text, "BEGIN PRIVATE KEY") != 1 || !strings.Contains(text, "dmalloc client") {
		t.Errorf("openssl reads %v\n%s", err, text)
	}
	if out, err := exec.Command(openssl, "pkcs12", "-in", path, "-passin", "pass:", "-nodes").CombinedOutput(); err == nil {
		t.Errorf("no password is needed:\n%s", out)
	}
	_, again, err := browserAt(dir, monday)
	if err != nil || again == password {
		t.Errorf("a second file: %v, the same password: %v", err, again == password)
	}
}

func TestBrowserNeedsCertificates(t *testing.T) {
	if _, _, err := Browser(t.TempDir()); message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), "create the certificates") {
		t.Errorf("an empty directory: %v", err)
	}
	if _, _, err := browserAt(makeTestCerts(t, 1), monday.AddDate(2, 0, 0)); message.CodeOf(err) != message.Forbidden {
		t.Errorf("an expired certificate: %v", err)
	}
}
