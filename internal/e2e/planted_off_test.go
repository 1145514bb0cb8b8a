//go:build !planted

package e2e

const buildTags = ""
