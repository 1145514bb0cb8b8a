// Package features registers every HTTP feature with package web. Import it before calling web.New.
package features
