package terminal

import "testing"

// A zero-width joiner must not let an unprintable rune through, such as a change of the writing direction.
func TestClipSpellsWhatFollowsAJoiner(t *testing.T) {
	for text, want := range map[string]string{
		"a\u200d\u202eb":                    "a\u200d\\u202eb",
		"a\u200d\u0600":                     "a\u200d\\u0600",
		"\U0001f468\u200d\U0001f469 is one": "\U0001f468\u200d\U0001f469 is one",
	} {
		if got := Clip(text, 20); got != want {
			t.Errorf("%+q is shown as %+q, not as %+q", text, got, want)
		}
	}
}
