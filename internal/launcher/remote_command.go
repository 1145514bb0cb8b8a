package launcher

import (
	"strings"

	"dmalloc/message"
)

// RemoteCommand returns the command that runs dmalloc on another host through a remote shell. An empty binary means this
// executable's path. The caller may append only plain words, because a remote shell may or may not interpret them.
func RemoteCommand(shell, host, binary string) ([]string, error) {
	if err := checkHost(host); err != nil {
		return nil, message.Errorf(message.InvalidArgument, "%v", err)
	}
	binary, err := remotePath(binary)
	return append(strings.Fields(shell), Login(host), binary), err // Login gives the host in the form that ssh expects
}
