package integration_test

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"dmalloc/internal/server/company/spill"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// The test runs itself again in a mount namespace, where it makes mounts like those of systemd.
func TestBackupInSandbox(t *testing.T) {
	dir := os.Getenv("TEST_SANDBOX")
	if dir == "" {
		if err := exec.Command("unshare", "-rm", "true").Run(); err != nil {
			t.Skip("no mount namespace:", err)
		}
		cmd := exec.Command("unshare", "-rm", os.Args[0], "-test.run=^TestBackupInSandbox$")
		cmd.Env = append(os.Environ(), "TEST_SANDBOX="+t.TempDir())
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	private, tmp, srv := dir+"/systemd-private-0-dmalloc.service-x/tmp", dir+"/tmp", dir+"/srv"
	for _, path := range []string{private, tmp, srv} {
		check(t, os.MkdirAll(path, 0o700))
	}
	check(t, os.Symlink("tmp", dir+"/link"))
	check(t, os.Symlink(tmp+"/missing", dir+"/dangling"))
	check(t, syscall.Mount("tmpfs", srv, "tmpfs", syscall.MS_RDONLY, ""))
	if _, err := spill.Open(spill.Config{Dir: srv}); err == nil || !strings.Contains(err.Error(), "ReadWritePaths="+srv) {
		t.Errorf("--spill: %v", err)
	}
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		schedule := func(to string) error {
			return c.Dial(0).Schedule(t.Context(), message.Schedule{EveryMS: 1000, Keep: 1, To: to})
		}
		await := func(text string) {
			c.Wait(text, func() bool {
				b := c.Nodes[0].Status().Backup
				return b != nil && strings.Contains(b.File+b.Error, text)
			})
		}
		check(t, schedule(tmp))
		await(".snap")
		check(t, syscall.Mount(private, tmp, "", syscall.MS_BIND, ""))
		await("PrivateTmp")
		for _, to := range []string{tmp, tmp + "/a/b/", dir + "/link/a", dir + "/dangling"} {
			if err := schedule(to); message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), "PrivateTmp") {
				t.Errorf("%s: %v", to, err)
			}
		}
		check(t, schedule(srv))
		await("ReadWritePaths=" + srv)
	})
}
