// Package sharedmem has the shell commands that manage the shared memory of programs: map, unmap, maps, page and hot.
//
// # Terms
//
//	region    an allocation that programs on several nodes map as shared memory; its pages move to the node that uses them
//	lost      of a page: its latest contents may be on a machine that is down or unreachable
//	home      the node that coordinates the pages of a region
//	unlinked  of a region: a program has removed its name, and it is freed when its last program detaches
//	`_`       the shell's reference to the last address that a command printed
//
// # Conventions
//
// Feature describes the commands to the shell (package repl). The shell checks a line against the command's forms, and then
// calls its function with the shell s and the call c. The function returns a repl.Result, which the shell prints as a table, CSV
// or JSON.
//
//   - c.Args has the words after the command's name, without the options.
//   - In a Result, Fields are for JSON, and Columns and Rows for tables and CSV. Right marks the right-aligned columns. In table
//     output, Text replaces the rows. Note goes to standard error.
//   - repl.Partial lets a listing return what it can get while some companies are down.
package sharedmem
