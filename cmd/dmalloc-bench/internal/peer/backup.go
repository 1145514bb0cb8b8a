package peer

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"dmalloc/internal/lab/bench"
)

// This file drives the backup tools restic and borg, which are the baselines for snapshots. Their Server has no processes. Each
// operation runs the tool once for each of several repositories, which correspond to dmalloc's replicas.

// launchRepositories starts nothing, because a backup tool has no server processes. Renew creates one full repository per replica.
func launchRepositories(*Server, Config) error { return nil }

func readyRepositories(context.Context, *Server) error { return nil }

// Renew replaces the repositories with empty ones.
func (s *Server) Renew(ctx context.Context) error {
	s.oldest = 1 // backups are numbered from 1, and those from oldest to newest exist
	s.newest = 0
	return s.forEachRepository(func(dir string) error {
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
		if err := os.Mkdir(dir, 0o700); err != nil {
			return err
		}

		if s.kind.name == Borg {
			return s.tool(ctx, dir, "init", "--encryption", "none", "repository")
		}
		if err := os.WriteFile(filepath.Join(dir, "password"), []byte("bench\n"), 0o600); err != nil {
			return err
		}
		return s.tool(ctx, dir, "init")
	})
}

// Backup backs up a file to all repositories in parallel.
func (s *Server) Backup(ctx context.Context, file string) error {
	s.newest++
	return s.forEachRepository(func(dir string) error {
		if s.kind.name == Borg {
			return s.tool(ctx, dir, "create", fmt.Sprintf("repository::%d", s.newest), file)
		}
		return s.tool(ctx, dir, "backup", file)
	})
}

// RemoveOldest removes the oldest backup from all repositories, and reclaims its space.
func (s *Server) RemoveOldest(ctx context.Context) error {
	err := s.forEachRepository(func(dir string) error {
		if s.kind.name == Restic {
			remaining := s.newest - s.oldest // all backups but the oldest
			return s.tool(ctx, dir, "forget", "--prune", "--keep-last", fmt.Sprint(remaining))
		}
		if err := s.tool(ctx, dir, "delete", fmt.Sprintf("repository::%d", s.oldest)); err != nil {
			return err
		}
		return s.tool(ctx, dir, "compact", "repository")
	})
	s.oldest++
	return err
}

// forEachRepository calls do for each repository's directory, in parallel.
func (s *Server) forEachRepository(do func(dir string) error) error {
	n := s.cfg.Replicas
	return bench.ForEach(n, n, func(i int) error {
		return do(filepath.Join(s.dir, fmt.Sprint(i)))
	})
}

// tool runs the backup tool once. Its caches, settings and passwords are in dir, isolated from the user's own.
func (s *Server) tool(ctx context.Context, dir string, args ...string) error {
	if s.kind.name == Restic {
		args = append([]string{"--repo", "repository", "--password-file", "password", "--cache-dir", "cache", "--quiet"}, args...)
	}
	cmd := Command(ctx, append([]string{s.kind.program}, args...)...)
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"),
		"HOME=" + dir,
		"TMPDIR=" + dir,
		"BORG_BASE_DIR=" + dir,
		"BORG_UNKNOWN_UNENCRYPTED_REPO_ACCESS_IS_OK=yes",
	}
	if _, err := Output(ctx, cmd, dir); err != nil {
		return fmt.Errorf("%s %s: %w", s.kind.name, strings.Join(args, " "), err)
	}
	return nil
}
