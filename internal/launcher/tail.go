package launcher

import (
	"regexp"
	"strings"
	"sync"
)

const (
	maxTailBytes = 4 << 10 // how much of a process's error output is kept
	maxTailLines = 12      // how many lines of the error output are reported

	threadLimitAdvice = "the limit on processes and threads has been reached; raise it with `ulimit -u`, or start fewer nodes on this machine"
)

var (
	// dumpStart matches the end of the lines in which the Go runtime names the cause of a crash. Stacks and registers follow.
	dumpStart = regexp.MustCompile(`\n\n(goroutine \d+ |runtime stack:)`)
	// upToLastRecord matches a node's output up to the end of the last record of its log.
	upToLastRecord = regexp.MustCompile(`(?s)^(.*\n)?time=[^\n]*\n`)
	// ownFrame matches a frame of a stack that belongs to dmalloc.
	ownFrame = regexp.MustCompile(`(?m)^(?:dmalloc/|main\.).*\n\t(\S+:\d+)`)
	// noMoreThreads matches the line with which the Go runtime says that it could not create a thread.
	noMoreThreads = regexp.MustCompile(`(?m)^runtime(/cgo: pthread_create failed|: failed to create new OS thread).*`)
)

// tail is a writer that keeps what a process's error output says about its end. That is the last lines, or those before the
// stacks if the process has crashed.
type tail struct {
	mu     sync.Mutex
	text   []byte // the last maxTailBytes bytes before the stacks
	stacks []byte // their first maxTailBytes bytes; nil until they begin
}

func (t *tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stacks != nil {
		t.keepStacks(b)
		return len(b), nil
	}

	t.text = append(t.text, b...)
	if at := dumpStart.FindIndex(t.text); at != nil {
		t.keepStacks(t.text[at[0]:])
		t.text = t.text[:at[0]]
	}
	if over := len(t.text) - maxTailBytes; over > 0 {
		t.text = append(t.text[:0], t.text[over:]...)
	}
	return len(b), nil
}

func (t *tail) keepStacks(b []byte) {
	room := maxTailBytes - len(t.stacks)
	t.stacks = append(t.stacks, b[:min(len(b), room)]...)
}

// reset forgets the output so far.
func (t *tail) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = nil
	t.stacks = nil
}

// String returns the last maxTailLines lines. For a crash, it returns the cause, with its place or with what to do about it.
func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	text := strings.ToValidUTF8(strings.TrimSpace(string(t.text)), "?")
	if cause := noMoreThreads.FindString(text); cause != "" {
		return cause + "; " + threadLimitAdvice
	}

	if t.stacks != nil {
		text = upToLastRecord.ReplaceAllString(text, "")
	}
	all := strings.Split(strings.ReplaceAll(text, "\r\n", "\n"), "\n") // ssh ends its own lines with both
	text = strings.Join(all[max(0, len(all)-maxTailLines):], "\n")
	crashed, _, _ := strings.Cut(strings.TrimSpace(string(t.stacks)), "\n\n") // the first stack is that of the cause
	if frame := ownFrame.FindStringSubmatch(crashed); frame != nil {
		text += "\nat " + frame[1]
	}
	return text
}
