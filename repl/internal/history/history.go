package history

import (
	"bufio"
	"io"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"dmalloc/repl/internal/userfile"
)

const (
	MaxLines     = 1000    // lines that are kept
	MaxLength    = 4096    // longer lines contain data, and are not kept
	maxFileBytes = 4 << 20 // bytes of the file that are read
)

// History holds the lines that were typed. An interactive shell saves them in a file.
type History struct {
	Lines []string
	file  string // "" if they are not saved
}

// Load reads the lines of earlier runs. If the file is unusable, it returns an error and a History that is not saved.
func Load(file string) (*History, error) {
	p := &History{}
	if file == "" || file == os.DevNull {
		return p, nil
	}

	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return p, err
	}
	if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() {
		return p, &os.PathError{Op: "save history to", Path: file, Err: os.ErrInvalid}
	}
	f, err := os.OpenFile(file, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return p, err
	}
	defer f.Close()
	if err := f.Chmod(0o600); err != nil { // lines may contain private data
		return p, err
	}

	// Of a large file, read only the end.
	if info, err := f.Stat(); err == nil && info.Size() > maxFileBytes {
		if _, err := f.Seek(-maxFileBytes, io.SeekEnd); err != nil {
			return p, err
		}
	}
	sc := bufio.NewScanner(f)
	sc.Buffer(nil, maxFileBytes)
	total := 0
	for sc.Scan() {
		total++
		p.Add(sc.Text())
	}

	p.file = file           // only now, so that Add has not appended the lines to the file again
	if total > 2*MaxLines { // Add only appends to the file, so trim it now and then
		return p, p.rewrite()
	}
	return p, sc.Err()
}

// rewrite replaces the file with the retained lines.
func (p *History) rewrite() error {
	text := strings.Join(p.Lines, "\n") + "\n"
	return userfile.Save(p.file, userfile.Options{Access: userfile.Secret}, userfile.Bytes([]byte(text)))
}

// Add appends a line, and reports whether it did. It skips a line that is empty, repeats the previous one, is too long, or could not
// be saved as one line of text.
func (p *History) Add(line string) bool {
	line = strings.TrimSpace(line)
	savable := len(line) <= MaxLength && utf8.ValidString(line) && !strings.ContainsAny(line, "\n\r\x00")
	if line == "" || !savable {
		return false
	}
	if n := len(p.Lines); n > 0 && p.Lines[n-1] == line {
		return false
	}

	p.Lines = append(p.Lines, line)
	if len(p.Lines) > MaxLines {
		p.Lines = append([]string(nil), p.Lines[len(p.Lines)-MaxLines:]...)
	}

	if p.file != "" {
		if f, err := os.OpenFile(p.file, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600); err == nil {
			_, _ = f.WriteString(line + "\n") // a failure to save must not stop the shell
			_ = f.Close()
		}
	}
	return true
}
