package main

import "testing"

// Versions are legal in packages, and go up as the module's do.
func TestPackageVersion(t *testing.T) {
	for module, want := range map[string]string{
		"v1.2.0":                             "1.2.0",
		"v1.3.0-rc.1":                        "1.3.0~rc.1",
		"v0.0.0-20261218163637-7e04293b197d": "0.0.0~20261218163637.7e04293b197d",
		"v1.2.1-0.20261218163637-7e04293b197d+dirty": "1.2.1~0.20261218163637.7e04293b197d+dirty",
		"(devel)": "devel",
		"":        "devel",
	} {
		if got := packageVersion(module); got != want {
			t.Errorf("%q is %q in packages; want %q", module, got, want)
		}
	}
}
