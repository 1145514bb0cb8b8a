package httpload

import (
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"strconv"
	"strings"

	"dmalloc/cmd/dmalloc-bench/internal/peer"
)

//go:embed put.py
var pythonScript string

// MeasurePython returns the median time of a put from Python, in microseconds. It uses the package dmalloc for a table, and the
// standard library for etcd. If that package is not installed, the error is a *peer.Missing.
func MeasurePython(ctx context.Context, cfg Config) (microseconds float64, err error) {
	if peer.Command(ctx, "python3", "-c", "import dmalloc; dmalloc.connect").Run() != nil {
		const why = "the Python client is not installed: python3 cannot import dmalloc; run pip install ./client/python"
		return 0, cmp.Or(context.Cause(ctx), error(&peer.Missing{Peer: "Python", Why: why}))
	}

	command := []string{
		"python3", "-c", pythonScript, cfg.API.name,
		strconv.Itoa(cfg.Keys), strconv.Itoa(cfg.Size),
		fmt.Sprint(cfg.Warmup.Seconds()), fmt.Sprint(cfg.Length.Seconds()),
	}
	err = cfg.withKeys(ctx, func() error {
		out, err := peer.Output(ctx, peer.Command(ctx, append(command, cfg.Addresses...)...), "")
		if err == nil {
			microseconds, err = strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
		}
		return err
	})
	return microseconds, err
}
