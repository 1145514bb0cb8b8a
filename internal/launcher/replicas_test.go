package launcher

import (
	"testing"

	"dmalloc/message"
)

// A start with another number of replicas is refused only if the cluster cannot have changed it.
func TestResumeWithOtherReplicas(t *testing.T) {
	s := message.Settings{Replicas: 3, RegisterReplicas: 3}
	for _, c := range []Config{{Replicas: 5}, {RegisterReplicas: 5}} {
		if _, err := c.Resume(s, message.ReplicasFormat-1); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("in an older format: %v", err)
		}
		if got, err := c.Resume(s, message.ReplicasFormat); err != nil || got.Replicas != 3 || got.RegisterReplicas != 3 {
			t.Errorf("the initial settings are %+v, %v", got, err)
		}
	}
}
