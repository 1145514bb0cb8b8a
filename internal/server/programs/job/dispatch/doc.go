// Package dispatch is the job scheduler of a node: it places each job on the node that holds most of its data, forwards it
// there, and fails over to the next node as long as the job has not written anything. Package job runs the job itself.
//
// A node that has died cannot report whether its job has written. A job therefore pauses before its first write, and asks its
// client for permission:
//
//	client ── JOB, AskFirst ──▶ node ── JOBRUN, AskFirst ──▶ node that holds the data
//	       ◀─── AskFirst, token ─────────────────────────── pauses before its first write
//	       ── JOB, token ──────────────────────────────────▶ resumes
//	       ◀─── the result ─────────────────────────────────
//
// A client that does not set AskFirst accepts from the start that a failed job may have written.
//
// A module is a job's WebAssembly code. A client uploads it in pieces, each of which is a register, and then has the directory
// list it under a name.
//
//	DISPATCH1  A job that may have written is never started again.
//	DISPATCH2  A module is validated before the directory lists its name.
//	DISPATCH3  The directory's leader empties the pieces of modules that are not listed, except those that it has just validated.
//
// Each request has one goroutine. The transport bounds the open requests, and job.Runner the jobs that run.
// Next: package job.
package dispatch
