// Package partlogtest provides an in-memory file system that simulates process crashes and power cuts.
package partlogtest
