package repl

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
	"dmalloc/repl/internal/userfile"
)

// usualEditor is for those who have not chosen one in VISUAL or EDITOR.
const usualEditor = "vi"

// editDocument is `doc edit`: the user's editor changes the document as a file. What was changed there is merged into what others have
// made of the document meanwhile, so nobody's work is lost but where two have changed the same entry.
func (s *Shell) editDocument(c *call) (result, error) {
	name := c.args[1].text
	ctx, cancel := c.once()
	was, rev, err := s.heap.Document(ctx, name)
	cancel()
	if message.CodeOf(err) == message.Missing && strings.Contains(name, "/") {
		_, id, _ := strings.Cut(name, "/")
		was, rev, err = &client.Document{ID: id}, 0, nil
	}
	if err != nil {
		return result{}, err
	}
	f, err := os.CreateTemp("", "document-*.json") // which only this user can read
	if err != nil {
		return result{}, userfile.Error("write", os.TempDir(), err)
	}
	file, text := f.Name(), documentFile(was)
	_, err = f.Write(text)
	if err = errors.Join(err, f.Close()); err != nil {
		return result{}, userfile.Error("write", file, err)
	}
	r, err := s.mergeEdited(c, name, file, text, was, rev)
	if b, lost := os.ReadFile(file); err != nil && lost == nil && !bytes.Equal(b, text) {
		return result{}, fmt.Errorf("%w; your edits are saved in %s", err, file)
	}
	_ = os.Remove(file)
	return r, err
}

// mergeEdited has the user change the file, and then changes the document, which was as the text says.
func (s *Shell) mergeEdited(c *call, name, file string, text []byte, was *client.Document, rev uint64) (result, error) {
	now, err := s.edited(c, file, text, was)
	if err != nil {
		return result{}, err
	}
	changes := client.DocumentChanges(was, now)
	if len(changes) == 0 {
		return s.changed(c.ctx, name, client.Edited{Rev: rev, Hash: client.DocumentHash(was)}), nil
	}
	ctx, cancel := c.once()
	defer cancel()
	done, err := s.documentsHeap().EditDocument(ctx, name, &client.DocumentEdit{Rev: rev, Changes: changes}, client.AnyVersion)
	if err != nil {
		return result{}, err
	}
	r := s.changed(ctx, name, done)
	for _, x := range done.Dropped {
		r.note = strings.TrimPrefix(r.note+"\nanother client had removed entry "+message.Quote(x.Entry.ID)+"; your change to it was not applied", "\n")
	}
	return r, nil
}

// edited has the user change a file until it is a document, or until the user gives up.
func (s *Shell) edited(c *call, file string, text []byte, was *client.Document) (*client.Document, error) {
	for {
		if err := s.runEditor(c, file); err != nil {
			return nil, err
		}
		b, err := userfile.Read(file, "a document", mostDocumentFile)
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
		if s.ask == nil || s.confirm(c, err.Error()+"\nGo back to the editor?") != nil {
			return nil, err
		}
	}
}

// runEditor runs the editor on the shell's terminal. Ctrl-C is a key of it.
func (s *Shell) runEditor(c *call, file string) error {
	words := strings.Fields(cmp.Or(os.Getenv("VISUAL"), os.Getenv("EDITOR")))
	if len(words) == 0 {
		if !s.interactive() {
			return message.Errorf(message.Unsupported, "`doc edit` requires a terminal or the EDITOR variable; alternatively, save the document with `doc r` and load it with `doc load`")
		}
		words = []string{usualEditor}
	}
	if _, err := exec.LookPath(words[0]); err != nil {
		return message.Errorf(message.InvalidArgument, "cannot run the editor %s: %v; set EDITOR to another program", message.Quote(words[0]), err)
	}
	cmd := exec.CommandContext(c.ctx, words[0], append(words[1:], file)...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // so that it gives the terminal back
	if s.interactive() {
		cmd.Stdin, cmd.Stdout, cmd.Stderr = s.opt.In, s.opt.Out, s.opt.Err
		c.meter.pause()
		defer c.meter.resume()
		defer s.lendTerminal()()
		defer s.ignoreInterrupts()()
	}
	if err := cmd.Run(); err != nil {
		if c.ctx.Err() != nil {
			return context.Cause(c.ctx)
		}
		return message.Errorf(message.Canceled, "the editor %s failed: %v; nothing was changed", message.Quote(words[0]), err)
	}
	return nil
}
