// Package console tests `skiff console` in Chromium, against clusters of real processes with planted faults.
//
// `make long SUITE=screenshots` also writes the images of the documents, and keeps one of every page.
package console
