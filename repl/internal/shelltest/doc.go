// Package shelltest runs a shell with all features on a fake cluster, for the tests of the feature packages.
package shelltest
