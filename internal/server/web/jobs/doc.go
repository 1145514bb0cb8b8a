// Package jobs has the HTTP routes for running jobs and uploading their WebAssembly modules.
package jobs
