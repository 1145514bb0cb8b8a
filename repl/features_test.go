package repl_test

import (
	"dmalloc/repl"
	"dmalloc/repl/admin"
	_ "dmalloc/repl/features" // registers the commands for all tests in this directory
)

func init() { repl.RunTop = admin.Top }
