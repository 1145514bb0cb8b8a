//go:build long

package e2e

import (
	"os"
	"path/filepath"
	"testing"
)

func TestThreadsFailAnImpossibleExecNatively(t *testing.T) {
	h := host(t, "-n", "2")
	h.matchesNative([]string{binary, "run", "-n", "2"}, compiledWith(t, "cc", "threads_exec.c"))
}

func TestThreadsSayThatTheProgramIsAScript(t *testing.T) {
	h := host(t, "-n", "2")
	script := filepath.Join(t.TempDir(), "wrapper")
	for text, cause := range map[string]string{
		"#!/usr/bin/env sh\n":          "runs /bin/sh with exec",
		"#!/bin/sh\n/bin/true\nexit\n": "starts another process",
	} {
		h.check(os.WriteFile(script, []byte(text), 0o700))
		p := h.begin(0, "env", "PATH=/missing:/bin:"+os.Getenv("PATH"), binary, "run", "-n", "2", "--threads", script)
		rankJob{process: p}.exits(126, script+" is a script, which "+cause, "the program that it finally starts")
	}
}
