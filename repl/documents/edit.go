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
	"dmalloc/internal/core/document"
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
	was, rev, err := s.Heap.Document(ctx, name)
	cancel()
	if message.CodeOf(err) == message.Missing && strings.Contains(name, "/") {
		_, id, _ := strings.Cut(name, "/")
		was, rev, err = &client.Document{ID: id}, 0, nil
	}
	if err != nil {
		return repl.Result{}, err
	}
	f, err := os.CreateTemp("", "document-*.json") // which only this user can read
	if err != nil {
		return repl.Result{}, userfile.Error("write", os.TempDir(), err)
	}
	file, text := f.Name(), documentFile(was)
	_, err = f.Write(text)
	if err = errors.Join(err, f.Close()); err != nil {
		return repl.Result{}, userfile.Error("write", file, err)
	}
	r, err := mergeEdited(s, c, name, file, text, was, rev)
	if b, lost := os.ReadFile(file); err != nil && lost == nil && !bytes.Equal(b, text) {
		return repl.Result{}, fmt.Errorf("%w; your edits are saved in %s", err, file)
	}
	_ = os.Remove(file)
	return r, err
}

// mergeEdited lets the user edit the file, and applies the differences from was to the document.
func mergeEdited(s *repl.Shell, c *repl.Call, name, file string, text []byte, was *client.Document, rev uint64) (repl.Result, error) {
	now, err := edited(s, c, file, text, was)
	if err != nil {
		return repl.Result{}, err
	}
	changes := client.DocumentChanges(was, now)
	if len(changes) == 0 {
		return editResult(c.Ctx, s, name, client.Edited{Rev: rev, Hash: client.DocumentHash(was)}), nil
	}
	ctx, cancel := c.RequestContext()
	defer cancel()
	done, err := heap(s).EditDocument(ctx, name, &client.DocumentEdit{Rev: rev, Changes: changes}, client.AnyVersion)
	if err != nil {
		return repl.Result{}, err
	}
	r := editResult(ctx, s, name, done)
	for _, x := range done.Dropped {
		r.Note = strings.TrimPrefix(r.Note+"\nanother client had removed entry "+message.Quote(x.Entry.ID)+"; your change to it was not applied", "\n")
	}
	return r, nil
}

// edited runs the editor until the file is a valid document or the user gives up.
func edited(s *repl.Shell, c *repl.Call, file string, text []byte, was *client.Document) (*client.Document, error) {
	for {
		if err := runEditor(s, c, file); err != nil {
			return nil, err
		}
		b, err := userfile.Read(file, "a document", maxDocumentFile)
		if err != nil || bytes.Equal(b, text) {
			return was, err
		}
		now, err := client.ParseDocument(b)
		if err == nil && (now.ID != was.ID && now.ID != "" || now.Keyed != was.Keyed) {
			err = message.Errorf(message.InvalidArgument, "an edit cannot change the document's _id or _type, only its entries and links; use `doc w` to replace the whole document")
		}
		if err == nil {
			now.ID = was.ID
			now = document.Sign(now, was, client.NewDocumentID)
			err = now.Check()
		}
		if err == nil {
			return now, nil
		}
		if s.Ask == nil || s.Confirm(c, err.Error()+"\nGo back to the editor?") != nil {
			return nil, err
		}
	}
}

// runEditor runs the editor on the shell's terminal. Ctrl-C goes to the editor.
func runEditor(s *repl.Shell, c *repl.Call, file string) error {
	words := strings.Fields(cmp.Or(os.Getenv("VISUAL"), os.Getenv("EDITOR")))
	if len(words) == 0 {
		if !s.Interactive() {
			return message.Errorf(message.Unsupported, "`doc edit` requires a terminal or the EDITOR variable; alternatively, save the document with `doc r` and load it with `doc load`")
		}
		words = []string{defaultEditor}
	}
	if _, err := exec.LookPath(words[0]); err != nil {
		return message.Errorf(message.InvalidArgument, "cannot run the editor %s: %v; set EDITOR to another program", message.Quote(words[0]), err)
	}
	cmd := exec.CommandContext(c.Ctx, words[0], append(words[1:], file)...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // so that it restores the terminal
	if s.Interactive() {
		cmd.Stdin, cmd.Stdout, cmd.Stderr = s.Options.In, s.Options.Out, s.Options.Err
		c.Progress.Pause()
		defer c.Progress.Resume()
		defer s.LendTerminal()()
		defer s.IgnoreInterrupts()()
	}
	if err := cmd.Run(); err != nil {
		if c.Ctx.Err() != nil {
			return context.Cause(c.Ctx)
		}
		return message.Errorf(message.Canceled, "the editor %s failed: %v; nothing was changed", message.Quote(words[0]), err)
	}
	return nil
}
