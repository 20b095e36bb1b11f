package sasl

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// The example of RFC 7677, section 3. The password is "pencil".
const (
	rfcClientNonce = "rOprNGfwEbeRWgbNEkqO"
	rfcServerNonce = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
	rfcSalt        = "W22ZaJ0SNY7soEsUEjb6gQ=="
	rfcFirst       = "n,,n=user,r=" + rfcClientNonce
	rfcNonce       = rfcClientNonce + rfcServerNonce
	rfcFinal       = "c=biws,r=" + rfcNonce + ",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func mac(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

var saltedPencil = sync.OnceValue(func() []byte {
	return must(pbkdf2.Key(sha256.New, "pencil", must(base64.StdEncoding.DecodeString(rfcSalt)), 4096, sha256.Size))
})

func pencilCredential(name string) *metadatav1.UserScramCredential {
	stored := sha256.Sum256(mac(saltedPencil(), "Client Key"))
	return &metadatav1.UserScramCredential{
		Name: name, Mechanism: int32(fsm.ScramSHA256), Iterations: 4096, Salt: must(base64.StdEncoding.DecodeString(rfcSalt)),
		StoredKey: stored[:], ServerKey: mac(saltedPencil(), "Server Key"),
	}
}

func userRecord(name string) *metadatav1.Record {
	return &metadatav1.Record{Kind: &metadatav1.Record_UserScramCredential{UserScramCredential: pencilCredential(name)}}
}

func tokenRecord(id string, lifetime time.Duration) *metadatav1.Record {
	end := time.Now().Add(lifetime).UnixMilli()
	return &metadatav1.Record{Kind: &metadatav1.Record_DelegationToken{DelegationToken: &metadatav1.DelegationToken{
		TokenId: id, Owner: "User:owner", Requester: "User:requester", ExpiryTimeMs: end, MaxTimeMs: end,
		Credentials: []*metadatav1.UserScramCredential{pencilCredential(id)},
	}}}
}

func imageOf(tb testing.TB, records ...*metadatav1.Record) *fsm.Image {
	tb.Helper()
	id := fsm.UUID{1, 2, 3}
	img := must(fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: id.String(), Lineage: &metadatav1.LineageID{Number: 1, Uuid: id.Bytes()}, NextMetadataOffset: 1,
	}))
	img, _, err := fsm.FoldBatches(img, []*metadatav1.Batch{{TimeMs: 1, Records: records}}, 1)
	if err != nil {
		tb.Fatal(err)
	}
	return img
}

func rfcExchange() *scramExchange {
	e := newScramExchange(fsm.ScramSHA256)
	e.serverNonce = rfcServerNonce
	return e
}

func TestScramExampleOfTheRFC(t *testing.T) {
	img, e := imageOf(t, userRecord("user")), rfcExchange()
	if reply, login, err := e.Step(t.Context(), img, rfcFirst); reply != "r="+rfcNonce+",s="+rfcSalt+",i=4096" ||
		login != nil {
		t.Fatalf("first step: %q, %v, %v", reply, login, err)
	}
	if reply, login, err := e.Step(t.Context(), img,
		rfcFinal); reply != "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=" || login.Principal != "User:user" {
		t.Fatalf("final step: %q, %v, %v", reply, login, err)
	}
}

// scramLogin runs an exchange with a correct proof, so that only the content of the messages can make it fail.
func scramLogin(t *testing.T, img *fsm.Image, header, bare, final string) (*Login, error) {
	e := rfcExchange()
	challenge, _, err := e.Step(t.Context(), img, header+bare)
	if err != nil {
		return nil, err
	}
	if final == "" {
		final = "c=" + encode([]byte(header)) + ",r=x" + rfcServerNonce
	}
	proof := mac(pencilCredential("").GetStoredKey(), bare+","+challenge+","+final)
	subtle.XORBytes(proof, proof, mac(saltedPencil(), "Client Key"))
	_, login, err := e.Step(t.Context(), img, final+",p="+encode(proof))
	return login, err
}

func principalOf(login *Login) string {
	if login == nil {
		return ""
	}
	return login.Principal
}

func TestScramMessages(t *testing.T) {
	old := tokenRecord("old", time.Hour)
	old.GetDelegationToken().Credentials = nil
	img := imageOf(t, userRecord("user"), userRecord("a=b"), userRecord("a,b"),
		tokenRecord("token", time.Hour), tokenRecord("expired", -time.Hour), old)
	for name, c := range map[string]struct{ header, bare, final, want string }{
		"escaped equals sign":       {"n,,", "n=a=3Db,r=x", "", "User:a=b"},
		"escaped comma":             {"n,a=a=2Cb,", "n=a=2Cb,r=x", "", "User:a,b"},
		"client could bind":         {"y,,", "n=user,r=x", "", "User:user"},
		"old librdkafka":            {"n,,", "n=user,r=x", "c=biws,r=xx" + rfcServerNonce, "User:user"},
		"token":                     {"n,,", "n=token,r=x,tokenauth=true", "", "User:owner"},
		"lone equals sign":          {"n,,", "n=a=b,r=x", "", ""},
		"other nonce":               {"n,,", "n=user,r=x", "c=biws,r=xy", ""},
		"no nonce":                  {"n,,", "n=user,r=", "c=biws,r=" + rfcServerNonce, ""},
		"channel binding":           {"p=tls-unique,,", "n=user,r=x", "", ""},
		"changed header":            {"y,,", "n=user,r=x", "c=biws,r=x" + rfcServerNonce, ""},
		"other authorization id":    {"n,a=admin,", "n=user,r=x", "", ""},
		"mandatory extension":       {"n,,", "m=1,n=user,r=x", "", ""},
		"too long":                  {"n,,", "n=user,r=x,e=" + strings.Repeat("x", scramMessageBytesMax), "", ""},
		"token as a user":           {"n,,", "n=token,r=x", "", ""},
		"user as a token":           {"n,,", "n=user,r=x,tokenauth=true", "", ""},
		"expired token":             {"n,,", "n=expired,r=x,tokenauth=true", "", ""},
		"token without credentials": {"n,,", "n=old,r=x,tokenauth=true", "", ""},
	} {
		login, err := scramLogin(t, img, c.header, c.bare, c.final)
		if principalOf(login) != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%s: got %v, %v; want %q", name, login, err, c.want)
		}
	}
}

func TestCredentialChangesDuringAndAfterALogin(t *testing.T) {
	before := imageOf(t, userRecord("user"), tokenRecord("token", time.Hour))
	rotated := userRecord("user")
	rotated.GetUserScramCredential().Salt = []byte("new")
	changed, removed := imageOf(t, rotated,
		tokenRecord("token", 2*time.Hour)), imageOf(t, tokenRecord("token", time.Minute))
	for img, want := range map[*fsm.Image]error{changed: ErrUnavailable, removed: errUnknownUser} {
		e := rfcExchange()
		must(e.first(before, rfcFirst))
		if _, _, err := e.Step(t.Context(), img, rfcFinal); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	for _, bare := range []string{"n=user,r=x", "n=token,r=x,tokenauth=true"} {
		login := must(scramLogin(t, before, "n,,", bare, ""))
		if login.Revoked(before) || login.Revoked(changed) ||
			!login.Revoked(removed) || !login.Revoked(imageOf(t, userRecord("other"))) {
			t.Errorf("%s: only a removal or an earlier expiry must revoke the login", bare)
		}
	}
}

func TestPlainMessages(t *testing.T) {
	server := NewServer(Config{
		Mechanisms: []string{Plain}, Passwords: map[string]fsm.Secret{"ann": "pencil", "empty": ""},
	}, hclog.NewNullLogger())
	for message, want := range map[string]string{
		"|ann|pencil": "User:ann", "ann|ann|pencil": "User:ann",
		"admin|ann|pencil": "", "|ann|pencils": "", "|pencil|ann": "",
		"|empty|": "", "|ann|pencil|": "", "ann|pencil": "", "": "",
	} {
		_, login, err := server.Start(Plain).Step(t.Context(), nil, strings.ReplaceAll(message, "|", "\x00"))
		if principalOf(login) != want || want == "" && strings.Contains(err.Error(), "pencil") {
			t.Errorf("%q: got %v, %v; want %q", message, login, err, want)
		}
	}
	if server.Start(ScramSHA256) != nil {
		t.Error("a disabled mechanism was started")
	}
}

// No input logs in, because the nonce, the password and the signing key are unknown to the fuzzer.
func FuzzExchange(f *testing.F) {
	f.Add(rfcFirst, rfcFinal)
	f.Add("n,a=token,n=token,r=x,tokenauth=true", rfcFinal)
	f.Add("user\x00user\x00guess", "")
	f.Add(bearer(sign(newKey("k"), validClaims())), "\x01")
	img := imageOf(f, userRecord("user"), tokenRecord("token", 24*time.Hour))
	server := NewServer(Config{
		Mechanisms: []string{Plain, ScramSHA256, OAuthBearer},
		Passwords:  map[string]fsm.Secret{"user": fsm.Secret(saltedPencil())}, OAuth: oauthConfig(),
	}, hclog.NewNullLogger())
	newProvider(server, newKey("k"))
	go server.Run(f.Context())
	f.Fuzz(func(t *testing.T, first, second string) {
		for _, mechanism := range server.Mechanisms() {
			e := server.Start(mechanism)
			_, login, err := e.Step(t.Context(), img, first)
			if login == nil && err == nil {
				_, login, err = e.Step(t.Context(), img, second)
			}
			if login != nil || err == nil || errors.Is(err, ErrUnavailable) || len(err.Error()) > 100 {
				t.Errorf("%s: got %v, %v; want a short rejection", mechanism, login, err)
			}
		}
	})
}
