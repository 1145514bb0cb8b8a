package jobs

import (
	"context"

	"dmalloc/internal/client/api"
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

// heap returns the shell's cluster, as seen from the open transaction if there is one.
func heap(s *repl.Shell) api.Heap {
	h := s.Options.Heap
	if s.Tx != nil {
		return inTransaction{h, s.Tx}
	}
	return h
}

// inTransaction is the heap between `begin` and `commit`. A method that it does not override bypasses the transaction.
type inTransaction struct {
	api.Heap
	tx *repl.OpenTx
}

func (b inTransaction) RunJob(context.Context, message.JobRequest) (message.JobResult, error) {
	return message.JobResult{}, repl.NotInTransaction("run a job")
}
