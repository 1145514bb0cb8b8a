package launcher

import (
	"cmp"
	"context"
	"fmt"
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
	return append(strings.Fields(shell), login(host), binary), err
}

// agentCommand returns the command line that runs the host agent on a host. For another machine, it uses the remote shell.
func agentCommand(c *Config, host string) ([]string, error) {
	if isLocal(host) {
		path, err := program(c.Binary)
		return append([]string{path}, c.HostAgentArgs...), err
	}
	command, err := RemoteCommand(c.RemoteShell, host, cmp.Or(c.RemoteBinary, c.Binary))
	return append(command, c.HostAgentArgs...), err
}

// remotePath returns the path of the binary on other hosts, which by default is the same as on this one.
func remotePath(binary string) (string, error) {
	if binary == "" {
		var err error
		if binary, err = executable(); err != nil {
			return "", err
		}
	}
	if !plainPath(binary) {
		return "", message.Errorf(message.InvalidArgument,
			"cannot run %s on another host: the path contains characters that the remote shell would interpret; specify a plain path with --remote-binary",
			message.Quote(binary))
	}
	return binary, nil
}

// login returns a host in the form that ssh expects, without brackets around an IPv6 address.
func login(host string) string {
	at := strings.LastIndexByte(host, '@') + 1
	return host[:at] + bareHost(host)
}

// The exit statuses of a shell that cannot run a program.
const (
	notRunnable = 126
	notFound    = 127
)

// loginError returns the error for a host agent that has exited before its hello. command is what has started it.
func (a *agentConn) loginError(c *Config, command []string) error {
	status := a.cmd.ProcessState.ExitCode()
	switch {
	case a.silent:
		return a.exitError()
	case !a.remote:
		return a.unavailableError("the host agent exited before it was ready")
	case status == notFound || status == notRunnable:
		binary := command[len(command)-len(c.HostAgentArgs)-1] // the word before the host agent's arguments
		return a.unavailableError(fmt.Sprintf("dmalloc was not found or is not executable at %s on that host (use --remote-binary to set the path)", binary))
	}

	said := cmp.Or(a.lastOutput.String(), "the remote shell ended with "+a.cmd.ProcessState.String())
	return &hostError{host: a.host, why: explainLogin(said, c.RemoteShell+" "+login(a.host)+" true")}
}

// explainLogin says why a login has failed, and what to do. said is the remote shell's output, and trial is a command with which
// the user can repeat the login. The launcher's remote shell has no terminal, so it fails wherever it would ask a question.
func explainLogin(said, trial string) string {
	switch {
	case strings.Contains(said, "has changed and you have requested strict checking"):
		return fmt.Sprintf("its host key has changed; run `%s` for details, and remove the old key only if you know the reason", trial)
	case strings.Contains(said, "Host key verification failed"):
		return fmt.Sprintf("its host key is not known yet; run `%s` once, check the fingerprint, and accept it", trial)
	}

	said = strings.TrimSuffix(said, ".")
	if strings.Contains(said, "Permission denied") {
		return fmt.Sprintf("%s; `%s` must work without a prompt, so install your key there with ssh-copy-id, and load it with ssh-add", said, trial)
	}
	return fmt.Sprintf("%s; check that the host is up, and that `%s` works without a prompt", said, trial)
}

// TryHost starts a host agent as a launcher with the configuration c would, and ends it again. It leaves nothing on the host.
func TryHost(ctx context.Context, c Config, host string) error {
	c, err := c.withDefaults()
	if err != nil {
		return err
	}
	a, err := startAgent(ctx, &c, host, func(*agentConn, agentReport) {}, func(*agentConn) {})
	if err == nil {
		a.disconnect()
	}
	return err
}
