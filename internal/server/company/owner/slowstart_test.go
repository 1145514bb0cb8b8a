package owner

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/server/faults/faultfs"
	"dmalloc/internal/testing/memdir"
)

func TestStartOnASlowDiskReportsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk faultfs.Switch
		disk.Set(false, time.Second)
		cfg, began, last := singleNodeConfig(memdir.New(t)), time.Now(), time.Now()
		cfg.Disk, cfg.Progress = &disk, func(text string) {
			if strings.HasPrefix(text, "syncing files") {
				last = time.Now()
			}
		}
		h, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer h.Close()
		if disk.Set(false, 0); last.Equal(began) || time.Since(last) > 2*time.Second {
			t.Errorf("the start took %v, and reported no progress in the last %v", time.Since(began), time.Since(last))
		}
	})
}
