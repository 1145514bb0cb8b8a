package graphviz

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"time"
)

// Package is the Debian and Ubuntu package with the layouts nop and nop2, which older releases include in graphviz itself.
const Package = "libgvplugin-neato-layout8"

// Problem says why Graphviz cannot render a graph, and how to fix that.
type Problem struct{ Cause, Advice string }

func (p *Problem) String() string { return p.Cause + "; " + p.Advice }

var layoutAttribute = regexp.MustCompile(`[;\t]layout=(\w+);`)

// LayoutOf returns the layout engine that a graph from package dotgen names in its attributes, or Graphviz's default, dot.
func LayoutOf(graph string) string {
	if m := layoutAttribute.FindStringSubmatch(graph); m != nil {
		return m[1]
	}
	return "dot"
}

// Try renders a minimal graph with a layout. It returns nil if that works, and also if Graphviz is not installed, because it is
// optional.
func Try(ctx context.Context, layout string) *Problem {
	program, err := exec.LookPath("dot")
	if err != nil {
		return nil
	}
	err = render(ctx, program, layout)
	if err == nil {
		return nil
	}

	// The wording of dot's error depends on its version, so a second layout tells a missing plugin from a broken installation.
	if render(ctx, program, "dot") != nil {
		return &Problem{Cause: fmt.Sprintf("Graphviz cannot render any graph (%v)", err), Advice: "reinstall Graphviz"}
	}
	return &Problem{
		Cause:  "Graphviz lacks the layout `" + layout + "`",
		Advice: "install its neato layout plugin (Debian, Ubuntu: `sudo apt install " + Package + "`)",
	}
}

func render(ctx context.Context, program, layout string) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()

	cmd := exec.CommandContext(ctx, program, "-Txdot")
	cmd.Stdin = strings.NewReader(`graph { layout=` + layout + `; a [shape=point, pos="0,0"] }`) // no text, so no fonts are loaded
	var stderr strings.Builder
	cmd.Stderr = &stderr
	cmd.WaitDelay = 5 * time.Second

	if err := cmd.Run(); err != nil {
		first, _, _ := strings.Cut(stderr.String(), "\n")
		return fmt.Errorf("%s: %w: %.200q", program, err, first)
	}
	return nil
}
