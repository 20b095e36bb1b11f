package login

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"os"
	"slices"
	"strings"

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
	case u.Password != "" && (len(u.Password) < passwordMin || !attempt{name: Admin, password: string(u.Password)}.wellFormed()):
		return exit.Usage("create one with `openssl rand -hex 16`", "SKIFF_CONSOLE_PASSWORD must have %d to %d printable characters", passwordMin, wordBytesMax)
	case u.SASL != "" && !slices.Contains(mechanisms, u.SASL):
		return exit.Usage("use one of "+strings.Join(mechanisms, ", "), "--auth-sasl %q is not a mechanism with a password", u.SASL)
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
		return "", exit.Usage("write the password into the file", "SKIFF_CONSOLE_PASSWORD_FILE %s: %v", file, cmp.Or(err, errors.New("it is empty")))
	}
	return fsm.Secret(password), nil
}
