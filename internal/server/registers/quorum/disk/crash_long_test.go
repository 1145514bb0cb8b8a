//go:build long

package disk

import (
	"fmt"
	"testing"

	"dmalloc/internal/testing/slow"
)

// DISK1, DISK3, DISK5: after a crash at any point, the files hold everything that was acknowledged, and the step in progress is
// applied completely or not at all.
func TestCrashBeforeEveryChange(t *testing.T) {
	slow.Sequential(t)
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			_, images, _ := runWorkload(t, seed, 150)
			opened := 0
			for _, i := range images {
				for k, m := range append(i.losses, i.files) {
					s, err := open(m, "d", testID, small)
					if err != nil {
						t.Fatalf("%s, crash %d: %v", i.what, k, err)
					}
					if i.before.diff(s) != nil {
						if err := i.after.diff(s); err != nil {
							t.Fatalf("%s, crash %d: neither what was acknowledged (%v) nor what was under way: %v", i.what, k, i.before.diff(s), err)
						}
					}
					if err := put(t, s, reg(77), tag(1), []byte("goes on")); err != nil {
						t.Fatalf("%s, crash %d: %v", i.what, k, err)
					}
					if err := s.Close(); err != nil {
						t.Fatal(err)
					}
					opened++
				}
			}
			t.Logf("%d crashes", opened)
		})
	}
}
