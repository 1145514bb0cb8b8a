package launcher

import (
	"testing"

	"dmalloc/message"
)

// The cluster may have changed its number of replicas, so a start with another number is not refused.
func TestResumeWithOtherReplicas(t *testing.T) {
	s := message.Settings{Replicas: 3, RegisterReplicas: 3}
	for _, c := range []Config{{Replicas: 5}, {RegisterReplicas: 5}} {
		if got, err := c.Resume(s); err != nil || got.Replicas != 3 || got.RegisterReplicas != 3 {
			t.Errorf("the initial settings are %+v, %v", got, err)
		}
	}
}
