// Package jobs has the shell commands that run and manage jobs: job.
package jobs
