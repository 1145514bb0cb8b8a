//go:build unix

package ctlsock

import (
	"encoding/json"
	"net"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

// Configurations travel over a Unix socket, so that a new Config.AliasListener can accompany its line.

// ConfigWriter sends configurations to one of mapd's processes.
type ConfigWriter struct {
	conn *Conn
	sent *os.File // the AliasListener whose descriptor was sent last
}

// Start starts a process with a Unix socket as its standard input, and returns the writer for that socket. The process must call
// ReadConfigs or Configs.
func Start(cmd *exec.Cmd) (*ConfigWriter, error) {
	pair, err := socketPair()
	if err != nil {
		return nil, err
	}
	theirs := os.NewFile(uintptr(pair[1]), "configs")
	defer theirs.Close()
	ours, err := Socket(pair[0])
	if err != nil {
		return nil, err
	}

	cmd.Stdin = theirs
	if err := cmd.Start(); err != nil {
		_ = ours.Close()
		return nil, err
	}
	return &ConfigWriter{conn: ours}, nil
}

// Send writes a configuration.
func (w *ConfigWriter) Send(b Config) error {
	line, err := json.Marshal(b)
	if err != nil {
		return err
	}
	// A descriptor cannot be encoded as JSON, so it travels beside the line, and only when it has changed.
	var fds []int
	if b.AliasListener != w.sent {
		w.sent = b.AliasListener
		fds = []int{int(b.AliasListener.Fd())}
	}
	return w.conn.write(append(line, '\n'), fds)
}

// Close ends the input of the process.
func (w *ConfigWriter) Close() error { return w.conn.Close() }

// configReader reads what a ConfigWriter sends.
type configReader struct {
	conn     *net.UnixConn
	received *os.File // the AliasListener whose descriptor arrived last
}

// Read reads bytes of the JSON lines, and keeps a descriptor that arrives with them in r.received.
func (r *configReader) Read(b []byte) (int, error) {
	control := make([]byte, unix.CmsgSpace(4)) // room for one descriptor
	n, controls, _, _, err := r.conn.ReadMsgUnix(b, control)
	if err != nil {
		return 0, err
	}
	for _, fd := range Rights(control[:controls]) {
		r.received = os.NewFile(uintptr(fd), "alias")
	}
	return n, nil
}

// ReadConfigs decodes configurations from standard input until it ends. There are none unless Start has started the process.
func ReadConfigs() <-chan Config {
	c, _ := net.FileConn(os.Stdin) // after an error c is nil, and readConfigs delivers nothing
	return readConfigs(c)
}

// readConfigs decodes configurations from c in the background, and closes the channel when c ends.
func readConfigs(c net.Conn) <-chan Config {
	all := make(chan Config)
	go func() { // ends with c, or with the process
		defer close(all)
		conn, ok := c.(*net.UnixConn)
		if !ok {
			return
		}

		r := &configReader{conn: conn}
		d := json.NewDecoder(r)
		for {
			var b Config
			if d.Decode(&b) != nil {
				return
			}
			b.AliasListener = r.received
			all <- b
		}
	}()
	return all
}
