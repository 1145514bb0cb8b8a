package launcher

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/message"
)

// formatEvents formats events as text, without their times.
func formatEvents(all []message.LauncherEvent) string {
	var words []string
	for i, h := range all {
		if i > 0 && (h.Number != all[i-1].Number+1 || h.AtMS < all[i-1].AtMS) {
			words = append(words, "OUT OF ORDER")
		}
		text := string(h.What)
		if h.Node != nil {
			text += " " + h.Node.String()
		}
		if h.Text != "" {
			text += " (" + h.Text + ")"
		}
		words = append(words, text)
	}
	return strings.Join(words, ", ")
}

func TestAnnouncementsAreBounded(t *testing.T) {
	l := &Launcher{changed: make(chan struct{})}
	wantError(t, l.Announce(t.Context(), " "), message.InvalidArgument)
	wantError(t, l.Announce(t.Context(), strings.Repeat("x", message.MaxAnnounced+1)), message.InvalidArgument)
	l.events.windowStart, l.events.windowCount = time.Now().Add(time.Hour), maxAnnouncementsPerSecond
	wantError(t, l.Announce(t.Context(), "at once again"), message.Busy)
	for i := range 2 * maxLoggedEvents {
		l.events.add(time.Now(), message.NodeDied, 1, fmt.Sprintf("%d %s", i, strings.Repeat("ü", 200)))
	}
	if all := l.events.events; len(all) != maxLoggedEvents || all[0].Number != maxLoggedEvents+1 ||
		slices.ContainsFunc(all, func(h message.LauncherEvent) bool {
			return len(h.Text) > message.MaxAnnounced || strings.ContainsRune(h.Text, '\uFFFD')
		}) {
		t.Errorf("%d are kept, the first is %+v", len(all), all[0])
	}
}
