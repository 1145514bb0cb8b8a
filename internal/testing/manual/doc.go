// Package manual finds the examples in the README and in the pages under docs, so that tests can run them. Its own tests check
// the links and the structure of those pages.
//
// An example is a fenced block. The word after the fence is its kind, which selects its test:
//
//	dmalloc    shell commands; each must succeed, in order, in a new cluster of five nodes
//	console    a shell session with prompts and output, which must match (see outputMatches in internal/e2e)
//	sh         system commands; dmalloc command lines are parsed, and a block that starts with curl is run
//	go         the body of a function, which is run (see TestPagesGo)
//	c, python  a complete program, which is run on cluster memory (see TestPagesPrograms)
//	js         a module, which is run in Chromium (see TestBrowserExamples)
//	json, dot  data, which is parsed
//	text       output, diagrams and other text that cannot be run
//
// TestPagesKinds rejects any other kind. HTML comments on the lines directly above the fence adjust the test:
//
//	<!-- setup: ns add todo -->           runs a shell command first; can be repeated
//	<!-- up: -n 4 --registers signed -->  replaces -n 5 for a dmalloc, console or curl block
//	<!-- untested: REASON -->             exempts the block
//
// The tests that run examples are in internal/e2e. TestPagesFlags in cmd/dmalloc parses the command lines.
package manual
