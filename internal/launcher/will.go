package launcher

import (
	"os"
	"os/exec"
	"syscall"

	"dmalloc/message"
)

// To a host agent on another machine, a launcher that was killed looks the same as a connection that was dropped: its input ends.
// Yet it must delete a temporary cluster's files in the first case (LAUNCHER1), and keep them in the second (LAUNCHER10).
//
// So the requests of such a cluster pass through a relay on the launcher's machine. The relay outlives a launcher that is killed,
// and then sends its last will, which is opStop. A connection that was dropped cannot deliver that.

// startRelay starts a process that copies in to out, and then adds the will. The caller must close out.
func startRelay(in *os.File) (relay *exec.Cmd, out *os.File, err error) {
	out, stdout, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	defer stdout.Close()

	will := message.JSON(agentRequest{Do: opStop})
	relay = exec.Command("/bin/sh", "-c", `cat && echo "$1"`, "dmalloc-relay", string(will))
	relay.Stdin = in
	relay.Stdout = stdout
	relay.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // so that a signal to the launcher's process group spares it
	if err := relay.Start(); err != nil {
		_ = out.Close()
		return nil, nil, err
	}
	return relay, out, nil
}
