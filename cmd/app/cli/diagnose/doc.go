// Package diagnose has the commands that find out what is wrong: doctor, explain, history and debug bundle.
package diagnose
