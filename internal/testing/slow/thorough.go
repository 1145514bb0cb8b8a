//go:build thorough || long

package slow

const thorough = true
