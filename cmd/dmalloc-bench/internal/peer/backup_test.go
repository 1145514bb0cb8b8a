//go:build long

package peer

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Each repository has what was put into it, but for what was removed, and all files are where they should be (PEER2).
func TestBackups(t *testing.T) {
	for name, list := range map[string][]string{
		Restic: {"restic", "--repo", "repository", "--password-file", "password", "--cache-dir", "cache", "snapshots", "--compact"},
		Borg:   {"borg", "list", "--short", "repository"},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, dir := limit(t), t.TempDir()
			t.Setenv("RESTIC_REPOSITORY", "/nowhere") // what the user has set is not asked
			t.Setenv("BORG_REPO", "/nowhere")
			s, err := Start(ctx, name, Config{Dir: dir, Replicas: 2})
			if m := (*Missing)(nil); errors.As(err, &m) {
				t.Skip(err)
			}
			if err != nil || s.Version == "" || strings.Trim(s.Version, "0123456789.") != "" {
				t.Fatalf("%+v, %v", s, err)
			}
			defer s.Close()
			file := filepath.Join(dir, "file")
			if err := s.Renew(ctx); err != nil {
				t.Fatal(err)
			}
			for _, text := range []string{"one", "two"} {
				if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
				if err := s.Backup(ctx, file); err != nil {
					t.Fatal(err)
				}
			}
			if err := s.RemoveOldest(ctx); err != nil {
				t.Fatal(err)
			}
			for _, at := range []string{"0", "1"} {
				cmd := exec.CommandContext(ctx, list[0], list[1:]...)
				cmd.Dir = filepath.Join(s.dir, at)
				cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + cmd.Dir, "BORG_BASE_DIR=" + cmd.Dir, "BORG_UNKNOWN_UNENCRYPTED_REPO_ACCESS_IS_OK=yes"}
				out, err := cmd.CombinedOutput()
				if text := string(out); err != nil || name == Restic && !strings.Contains(text, "\n1 snapshots") || name == Borg && text != "2\n" {
					t.Errorf("repository %s has %v\n%s", at, err, out)
				}
			}
			s.Close()
			if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
				t.Errorf("%v are left, %v", left, err)
			}
		})
	}
}
