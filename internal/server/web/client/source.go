package client

import "embed"

// Source has the modules of the library, and the example in the directory list.
//
//go:embed *.js list/*
var Source embed.FS
