package documents

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"dmalloc/client"
	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/userfile"
)

// defaultEditor is used if neither VISUAL nor EDITOR is set.
const defaultEditor = "vi"

// editDocument is `doc edit`. It opens the document as a file in the user's editor, and merges the changes with concurrent ones. A
// change is lost only if two clients changed the same entry.
func editDocument(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	ctx, cancel := c.RequestContext()
	original, rev, err := s.Heap.Document(ctx, name)
	cancel()
	if message.CodeOf(err) == message.Missing && strings.Contains(name, "/") {
		// The document does not exist yet, so start with an empty one.
		_, id, _ := strings.Cut(name, "/")
		original = &client.Document{ID: id}
		rev = 0
		err = nil
	}
	if err != nil {
		return repl.Result{}, err
	}

	f, err := os.CreateTemp("", "document-*.json") // which only this user can read
	if err != nil {
		return repl.Result{}, userfile.Error("write", os.TempDir(), err)
	}
	file := f.Name()
	text := documentFile(original)
	_, err = f.Write(text)
	err = errors.Join(err, f.Close())
	if err != nil {
		return repl.Result{}, userfile.Error("write", file, err)
	}

	r, err := mergeEdited(s, c, name, file, text, original, rev)
	// Keep the file only if it has edits that were not applied.
	saved, readErr := os.ReadFile(file)
	if err != nil && readErr == nil && !bytes.Equal(saved, text) {
		return repl.Result{}, fmt.Errorf("%w; your edits are saved in %s", err, file)
	}
	_ = os.Remove(file)
	return r, err
}

// mergeEdited lets the user edit the file, and applies the differences from original to the document. text is the file's initial
// content, and rev is the revision of original.
func mergeEdited(
	s *repl.Shell, c *repl.Call, name, file string, text []byte, original *client.Document, rev uint64,
) (repl.Result, error) {
	updated, err := editUntilValid(s, c, file, text, original)
	if err != nil {
		return repl.Result{}, err
	}
	changes := client.DocumentChanges(original, updated)
	if len(changes) == 0 {
		return editResult(c.Ctx, s, name, client.Edited{Rev: rev, Hash: client.DocumentHash(original)}), nil
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	done, err := heap(s).EditDocument(ctx, name, &client.DocumentEdit{Rev: rev, Changes: changes}, client.AnyVersion)
	if err != nil {
		return repl.Result{}, err
	}

	r := editResult(ctx, s, name, done)
	for _, x := range done.Dropped { // the changes that were skipped
		note := "another client had removed entry " + message.Quote(x.Entry.ID) + "; your change to it was not applied"
		r.Note = strings.TrimPrefix(r.Note+"\n"+note, "\n")
	}
	return r, nil
}

// editUntilValid runs the editor until the file is a valid document or the user gives up. text is the file's initial content.
func editUntilValid(s *repl.Shell, c *repl.Call, file string, text []byte, original *client.Document) (*client.Document, error) {
	for {
		if err := runEditor(s, c, file); err != nil {
			return nil, err
		}
		b, err := userfile.Read(file, "a document", maxDocumentFile)
		if err != nil || bytes.Equal(b, text) { // an unchanged file yields no changes
			return original, err
		}

		updated, err := client.ParseDocument(b)
		if err == nil && changesIdentity(original, updated) {
			err = message.Errorf(message.InvalidArgument,
				"an edit cannot change the document's _id or _type, only its entries and links; use `doc w` to replace the whole document")
		}
		if err == nil {
			updated.ID = original.ID
			updated = document.Sign(updated, original, client.NewDocumentID) // gives new and changed entries their ids and sigs
			err = updated.Check()
		}
		if err == nil {
			return updated, nil
		}

		if s.Ask == nil { // there is no user to ask
			return nil, err
		}
		if declined := s.Confirm(c, err.Error()+"\nGo back to the editor?"); declined != nil {
			return nil, err
		}
	}
}

// changesIdentity reports whether an edit has changed a document's _id or _type. Omitting the _id does not change it.
func changesIdentity(original, updated *client.Document) bool {
	renamed := updated.ID != original.ID && updated.ID != ""
	return renamed || updated.Keyed != original.Keyed // Keyed: the _type is hash
}

// runEditor runs the editor on the shell's terminal. Ctrl-C goes to the editor.
func runEditor(s *repl.Shell, c *repl.Call, file string) error {
	words := strings.Fields(cmp.Or(os.Getenv("VISUAL"), os.Getenv("EDITOR")))
	if len(words) == 0 {
		if !s.Interactive() {
			return message.Errorf(message.Unsupported,
				"`doc edit` requires a terminal or the EDITOR variable; "+
					"alternatively, save the document with `doc r` and load it with `doc load`")
		}
		words = []string{defaultEditor}
	}

	if _, err := exec.LookPath(words[0]); err != nil {
		return message.Errorf(message.InvalidArgument,
			"cannot run the editor %s: %v; set EDITOR to another program", message.Quote(words[0]), err)
	}
	cmd := exec.CommandContext(c.Ctx, words[0], append(words[1:], file)...)
	cmd.Cancel = func() error {
		if errors.Is(context.Cause(c.Ctx), client.ErrLockLost) { // the user may still save the edits to the file
			return nil
		}
		return cmd.Process.Signal(syscall.SIGTERM) // so that it restores the terminal
	}
	if s.Interactive() {
		cmd.Stdin = s.Options.In
		cmd.Stdout = s.Options.Out
		cmd.Stderr = s.Options.Err
		c.Progress.Pause()
		defer c.Progress.Resume()
		defer s.LendTerminal()()     // holds back the shell's messages until the editor has exited
		defer s.IgnoreInterrupts()() // and keeps Ctrl-C from canceling the command until then
	}
	if err := cmd.Run(); err != nil {
		if c.Ctx.Err() != nil {
			return context.Cause(c.Ctx)
		}
		return message.Errorf(message.Canceled, "the editor %s failed: %v; nothing was changed", message.Quote(words[0]), err)
	}
	return nil
}
