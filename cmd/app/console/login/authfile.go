package login

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/crypto/bcrypt"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/exit"
)

// authLine is a line of --auth-file: NAME:HASH as `htpasswd -B` writes it, and optionally :CLIENT_FILE.
type authLine struct {
	name, hash string
	// clientFile has the user's credentials for the brokers, in the format of --command-config. It may be empty.
	clientFile string
}

// readAuthFile returns the users. Its errors never quote a line, which may hold a password by mistake.
func readAuthFile(path string) (users []authLine, _ error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	for i, line := range strings.Split(string(data), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		name, rest, _ := strings.Cut(line, ":")
		hash, clientFile, _ := strings.Cut(rest, ":")
		if _, err := bcrypt.Cost([]byte(hash)); err != nil || name == "" {
			return nil, fmt.Errorf("line %d is not NAME:BCRYPT_HASH or NAME:BCRYPT_HASH:CLIENT_FILE", i+1)
		}
		if slices.ContainsFunc(users, func(u authLine) bool { return u.name == name }) {
			return nil, fmt.Errorf("line %d repeats the user %q", i+1, name)
		}
		if clientFile != "" && !filepath.IsAbs(clientFile) {
			clientFile = filepath.Join(filepath.Dir(path), clientFile)
		}
		users = append(users, authLine{name, hash, clientFile})
	}
	return users, nil
}

// checkAuthFile finds at the start what would otherwise fail at a login.
func checkAuthFile(path string) error {
	users, err := readAuthFile(path)
	if err == nil && len(users) == 0 {
		err = errors.New("it has no users")
	}
	for _, u := range users {
		if u.clientFile != "" && err == nil {
			_, err = config.LoadClient(u.clientFile)
		}
	}
	if err != nil {
		return exit.Usage("create a line with `htpasswd -nB NAME` (docs/operate/security.md)", "--auth-file %s: %v", path, err)
	}
	return nil
}

// verifyInFile checks an attempt against the file. listed reports whether the file has the name.
func verifyInFile(path string, own *inspect.Cluster, a attempt) (_ account, listed bool, _ error) {
	users, err := readAuthFile(path)
	if err != nil || len(users) == 0 {
		return account{}, false, err
	}
	i := slices.IndexFunc(users, func(u authLine) bool { return u.name == a.name })
	// An unknown name costs a comparison too, so that the time does not reveal which names exist.
	line := users[max(i, 0)]
	wrong := bcrypt.CompareHashAndPassword([]byte(line.hash), []byte(a.password))
	if i < 0 {
		return account{}, false, nil
	}
	if wrong != nil {
		return account{}, true, inspect.ErrWrongPassword
	}
	cluster, err := line.cluster(own)
	return account{User{a.name, cluster}, "file", func(context.Context) error {
		users, err := readAuthFile(path)
		if err == nil && !slices.Contains(users, line) {
			return fmt.Errorf("the user's line in %s has changed: %w", path, inspect.ErrWrongPassword)
		}
		return err
	}}, true, err
}

// cluster returns the cluster with the credentials of the line.
func (l authLine) cluster(own *inspect.Cluster) (*inspect.Cluster, error) {
	if l.clientFile == "" {
		return inspect.Unusable(exit.Failed("log in as a user of the cluster, or add a client file to the user's line in --auth-file",
			"%s has no credentials for the brokers, and the console does not lend its own", l.name)), nil
	}
	credentials, err := config.LoadClient(l.clientFile)
	if err != nil {
		return nil, err
	}
	return own.As(*credentials), nil
}
