package login

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/crypto/bcrypt"

	"github.com/skiffmq/skiff/brokerd/sasl"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

const (
	// NeedsLogin is the next step for a console that needs a login and has none.
	NeedsLogin = "give it a login with --auth-sasl, --auth-file or SKIFF_CONSOLE_PASSWORD (docs/operate/security.md)"
	// Admin is the name of the user of [Users.Password].
	Admin = "admin"
	// passwordMin is the shortest [Users.Password]. The limits allow about 43,000 guesses a day.
	passwordMin = 12
)

// Users lists the ways to log in. The first that has a name decides about it.
type Users struct {
	// Password is the password of [Admin], who reaches the brokers as a plaintext client without credentials.
	Password fsm.Secret
	// File is the path of --auth-file. It is read again for each check.
	File string
	// SASL is the mechanism with which a broker checks all other names.
	SASL string
}

// Any reports whether the console has a login.
func (u Users) Any() bool { return u != Users{} }

// Check returns an [*exit.Error] if a way to log in cannot work.
func (u Users) Check() error {
	mechanisms := []string{sasl.ScramSHA512, sasl.ScramSHA256, sasl.Plain}
	switch {
	case u.Password != "" &&
		(len(u.Password) < passwordMin || !attempt{name: Admin, password: string(u.Password)}.wellFormed()):
		return exit.Usage("create one with `openssl rand -hex 16`",
			"SKIFF_CONSOLE_PASSWORD must have %d to %d printable characters", passwordMin, wordBytesMax)
	case u.SASL != "" && !slices.Contains(mechanisms, u.SASL):
		return exit.Usage("use one of "+strings.Join(mechanisms, ", "),
			"--auth-sasl %q is not a mechanism with a password", u.SASL)
	case u.File != "":
		return checkAuthFile(u.File)
	}
	return nil
}

// account is a user whose password was right.
type account struct {
	User
	// method is for the log.
	method string
	// recheck fails with [inspect.ErrWrongPassword] or [inspect.ErrMayNotDescribe] if the user may no longer log in. Any
	// other error means that this is unknown.
	recheck func(context.Context) error
}

// verify checks an attempt. own has the console's credentials, which the account never gets.
func (u Users) verify(ctx context.Context, own *inspect.Cluster, a attempt) (account, error) {
	if u.Password != "" && a.name == Admin {
		got, want := sha256.Sum256([]byte(a.password)), sha256.Sum256([]byte(u.Password)) // hashes hide the length
		if subtle.ConstantTimeCompare(got[:], want[:]) != 1 {
			return account{}, inspect.ErrWrongPassword
		}
		return account{User{a.name, own.As(config.Client{})}, "password", func(context.Context) error { return nil }}, nil
	}
	if u.File != "" {
		if found, listed, err := verifyInFile(u.File, own, a); listed || err != nil {
			return found, err
		}
	}
	if u.SASL == "" {
		return account{}, inspect.ErrWrongPassword
	}
	credentials, err := own.SASLCredentials(u.SASL, a.name, a.password)
	if err != nil {
		return account{}, err
	}
	cluster := own.As(credentials)
	return account{User{a.name, cluster}, u.SASL, cluster.CheckMayDescribeAll}, cluster.CheckMayDescribeAll(ctx)
}

// AdminPassword returns the password of [Admin] from the environment, or "". No flag takes it, because other users can
// read flags.
func AdminPassword() (fsm.Secret, error) {
	password, file := os.Getenv("SKIFF_CONSOLE_PASSWORD"), os.Getenv("SKIFF_CONSOLE_PASSWORD_FILE")
	if password != "" || file == "" {
		return fsm.Secret(password), nil
	}
	data, err := os.ReadFile(file)
	if password = strings.TrimSpace(string(data)); password == "" {
		return "", exit.Usage("write the password into the file", "SKIFF_CONSOLE_PASSWORD_FILE %s: %v",
			file, cmp.Or(err, errors.New("it is empty")))
	}
	return fsm.Secret(password), nil
}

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
		return exit.Usage("create a line with `htpasswd -nB NAME` (docs/operate/security.md)", "--auth-file %s: %v",
			path, err)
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
