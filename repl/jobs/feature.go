package jobs

import (
	"context"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl"
)

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs:  []repl.Verb{jobVerb()},
		Groups: map[string][]string{"jobs": {"job"}},
		Complete: map[string]func(repl.Completion) []string{
			"JOB":    repl.Offer(jobNames),
			"MODULE": repl.Offer(moduleNames),
			"INPUT":  repl.Offer(inputNames),
		},
		Files: map[string]repl.FileUse{"job add": repl.FileSafe},
		Values: map[string]string{
			"JOB":    "sum, count, grep, sha256 or a module that you added, as listed by `job ls`",
			"MODULE": "a job name of up to 64 characters (letters, digits, -, _ and .) that starts with a letter or digit",
			"INPUT":  "a heap address, _, or a register number. Write heap:A or reg:N to be explicit",
			"--args": "arguments for the job, as JSON",
		},
	}
}

// Heap is what these commands need of a cluster, in addition to repl.Heap.
type Heap interface {
	// ListRegisters lists a node's registers in address order. If it returns fewer than limit, there are no more.
	ListRegisters(ctx context.Context, node message.NodeID, from uint64, limit int) ([]client.RegisterEntry, error)
	RunJob(ctx context.Context, q message.JobRequest) (message.JobResult, error)
	AddJob(ctx context.Context, name string, module []byte) (message.Job, error)
	DropJob(ctx context.Context, name string) error
	// Jobs lists the modules, without the built-in jobs.
	Jobs(ctx context.Context) ([]message.Job, error)
}

// heap returns the shell's cluster, as seen from the open transaction if there is one.
func heap(s *repl.Shell) Heap {
	h := s.Options.Heap.(Heap)
	if s.Tx != nil {
		return inTransaction{h, s.Tx}
	}
	return h
}

// inTransaction is the heap between `begin` and `commit`. A method that it does not override bypasses the transaction.
type inTransaction struct {
	Heap
	tx *repl.OpenTx
}

func (b inTransaction) RunJob(context.Context, message.JobRequest) (message.JobResult, error) {
	return message.JobResult{}, repl.NotInTransaction("run a job")
}
