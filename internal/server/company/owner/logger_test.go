package owner

import (
	"io"
	"log/slog"
	"strings"
	"testing"

	sm "github.com/lni/dragonboat/v4/statemachine"
)

func TestStoppedSnapshotIsNotLoggedAsAnError(t *testing.T) {
	var out strings.Builder
	log := &slogAdapter{slog.New(slog.NewTextHandler(&out, nil))}

	log.Errorf("%s Save failed %v", "replica", sm.ErrSnapshotStopped)
	if out.Len() > 0 {
		t.Errorf("logged %s", &out)
	}
	log.Errorf("%s Save failed %v", "replica", io.ErrShortWrite)
	if !strings.Contains(out.String(), `level=ERROR msg="replica Save failed short write"`) {
		t.Errorf("logged %q for a real failure", &out)
	}
}
