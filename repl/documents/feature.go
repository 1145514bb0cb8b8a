package documents

import (
	"dmalloc/internal/client/api"
	"dmalloc/repl"
)

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs:  documentVerbs(),
		Groups: map[string][]string{"documents": {"ns", "doc add r set ls"}},
		Complete: map[string]func(repl.Completion) []string{
			"NAMESPACE": repl.Offer(listNamespaceNames),
			"DOCUMENT":  completeDocument,
			"TARGET":    completeTarget,
			"ENTRY":     completeEntry,
		},
		Files: map[string]repl.FileUse{
			"doc load":   repl.FileSafe,
			"doc tool":   repl.FileSafe,
			"doc import": repl.FileStdin,
		},
		Close: unwatchAll,
		Values: map[string]string{
			"TOOL":     toolForms(),
			"DOCUMENT": "a document name of the form NAMESPACE/ID, as listed by `doc ls`",
			"TARGET":   "another document in the same namespace, or - to remove the link",
			"ENTRY":    "an entry id, a prefix of one, or a position such as @0 (the first entry). `doc r` shows ids and positions",
			"AT":       "a position in the document, starting at 0",
			"PAGER": "the storage backend: cluster (the default) logs every edit; live acknowledges edits from memory and logs " +
				"them once a second; readonly rejects edits; remote mirrors another cluster; sim mirrors another namespace " +
				"over a simulated unreliable link; custom lets your own program supply documents and approve edits",
			"remote": "the pager for a namespace that both clusters can edit. The copies converge whenever the other cluster is " +
				"reachable",
			"--url": "the cluster whose namespace of the same name is mirrored. Its host must be in the nodes' --pager-hosts list",
			"URL": "the HTTP address of a node in another cluster, such as http://hq.example:8000, or a comma-separated list " +
				"of addresses",
			"next|head": "the link to set: to the next document, or to the first document of the list",
			"NAMESPACE": "a namespace name, as listed by `ns ls`",
			"--options": "options for the pager, as JSON",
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

// inTransaction is the heap between `begin` and `commit`. A method that it does not override (in transaction.go) bypasses the
// transaction.
type inTransaction struct {
	api.Heap
	tx *repl.OpenTx
}
