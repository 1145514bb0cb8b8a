package integration_test

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"

	"dmalloc/internal/testing/matrix"
	"dmalloc/message"
)

func TestEachThresholdIsSometimesLowered(t *testing.T) {
	const draws = 100
	dice, lowered := rand.New(rand.NewPCG(1, 0)), map[string]int{}
	for range draws {
		s := message.Settings{Version: message.LatestFormat}
		matrix.DrawThresholds(dice)(&s)
		for field, value := range reflect.ValueOf(s.Thresholds).Fields() {
			lowered[field.Name] += int(min(value.Int(), 1))
		}
	}
	for name, n := range lowered {
		if n == 0 || n == draws {
			t.Errorf("%s was lowered in %d of %d draws", name, n, draws)
		}
	}
}

// The settings are part of the directory's replicated state.
func TestDefaultThresholdsAreNotStored(t *testing.T) {
	if stored := message.JSON(message.Settings{}); bytes.Contains(bytes.ToLower(stored), []byte("thresholds")) {
		t.Errorf("the settings are %s", stored)
	}
}
