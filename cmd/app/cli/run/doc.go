// Package run has the commands that run nodes on this machine: up, node, container, health, config check and
// config print.
package run
