// Package controller sleeps and imports a package that is not on its list.
package controller

import (
	"time"

	"example.com/breaches/brokerd/partlog" // want depguard
)

// Decide waits for a while.
func Decide() int {
	time.Sleep(time.Second) // want forbidigo
	return partlog.Size
}
