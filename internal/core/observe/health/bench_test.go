package health

import (
	"fmt"
	"testing"
)

// A status request has a budget of one second, which includes Evaluate.
func BenchmarkJudge(b *testing.B) {
	for _, n := range []int{20, 200, 1000} {
		var dead []int
		for i := range n / 2 {
			dead = append(dead, 2*i)
		}
		v := without(healthyView(n), "dead", dead...)
		b.Run(fmt.Sprintf("half of %d", n), func(b *testing.B) {
			for b.Loop() {
				Evaluate(v)
			}
		})
	}
}
