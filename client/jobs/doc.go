// Package jobs is the client of server-side functions: WebAssembly modules that run on the node that stores their data.
// Programs call the methods of [JobClient] on a client.Heap. Package internal/server/programs/job describes what a module can do.
//
// The directory lists each module's name, size and SHA-256. The bytes are stored in registers, 512 KiB in each, at addresses
// derived from the digest and a random generation, so no two modules share a register. AddJob writes the registers first and
// then commits the directory entry, so a listed module is always complete. A reader verifies the digest. The directory's leader
// empties the registers that an interrupted AddJob or DropJob leaves behind.
//
// RunJob retries on another node only while that is safe. A job stops before its first write and waits for the client's
// permission. If its node fails before that, the job has changed nothing and runs again elsewhere. If the node fails later,
// RunJob reports that the outcome is unknown.
//
// In the code, idempotency.Decide and idempotency.Once run a change of the directory so that only one attempt under an
// idempotency key commits it. scope.Refuse fails if the context carries a transaction or a snapshot, in which jobs cannot take
// part.
package jobs
