package peer

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"dmalloc/internal/sys/platform"
)

// process is one process of a peer. It can be restarted after it was killed.
type process struct {
	name  string
	words []string // its command line
	log   string   // file for its output

	cmd    *exec.Cmd
	exited chan struct{} // closed when it has ended
	err    error         // the result of Wait; written before exited is closed
}

// errExited reports that a process exited unexpectedly.
var errExited = errors.New("exited")

func (p *process) start() error {
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()

	cmd := Command(context.Background(), p.words...)
	cmd.Stdout = log
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", p.name, err)
	}

	exited := make(chan struct{})
	p.cmd = cmd
	p.exited = exited
	p.err = nil
	go func() { // ends with the process, which kill waits for
		p.err = cmd.Wait()
		close(exited)
	}()
	return nil
}

// kill sends SIGKILL and waits for the process to exit.
func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	<-p.exited
}

// ended returns errExited if the process has exited, and nil otherwise.
func (p *process) ended() error {
	select {
	case <-p.exited:
	default:
		return nil
	}
	output, _ := os.ReadFile(p.log)
	return fmt.Errorf("%s %w (%v): %s", p.name, errExited, p.err, tail(output))
}

// tail returns the end of a program's output, for an error message.
func tail(output []byte) string {
	output = bytes.TrimSpace(output)
	return string(output[max(0, len(output)-500):])
}

// Command returns a command whose process ends with ctx, or with this process.
func Command(ctx context.Context, words ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.SysProcAttr = platform.ChildAttr()
	return cmd
}

// Output runs a Command in dir and returns its standard output. An error includes the end of its standard error.
func Output(ctx context.Context, cmd *exec.Cmd, dir string) ([]byte, error) {
	const grace = 2 * time.Second // for a canceled process to exit
	var stderr bytes.Buffer
	cmd.Dir = dir
	cmd.Stderr = &stderr
	cmd.WaitDelay = grace
	out, err := cmd.Output()
	if err != nil { // the context's error is more informative than "signal: killed"
		return nil, fmt.Errorf("%w: %s", cmp.Or(context.Cause(ctx), err), tail(stderr.Bytes()))
	}
	return out, nil
}
