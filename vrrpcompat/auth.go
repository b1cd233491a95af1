package vrrpcompat

import "fmt"

// An AuthType is the value of the authentication type field in version 2 (RFC 2338, section 5.3.6).
// Zero is valid and means no authentication. Adverts with a value other than the three below are
// rejected.
type AuthType uint8

const (
	// AuthNone means no authentication. It is the only type that RFC 3768 retains.
	AuthNone AuthType = 0
	// AuthSimple is a cleartext password. It protects against misconfiguration, but not against an
	// eavesdropper.
	AuthSimple AuthType = 1
	// AuthAH means that an IPsec authentication header precedes the message. Such adverts can be
	// decoded but not sent.
	AuthAH AuthType = 2
)

// String returns "none", "simple password" or "ah".
func (t AuthType) String() string {
	switch t {
	case AuthNone:
		return "none"
	case AuthSimple:
		return "simple password"
	case AuthAH:
		return "ah"
	}
	return fmt.Sprintf("auth(%d)", uint8(t))
}

// Auth is the authentication of a version 2 advert. The zero value means no authentication. Auth
// values are comparable.
type Auth struct {
	Type AuthType
	// Data is the password, padded with zeros. It is all zeros for AuthNone.
	Data [AuthLen]byte `secret:"all"`
}

// String returns the authentication type and omits the password.
func (a Auth) String() string { return a.Type.String() }

// GoString omits the password from %#v output.
func (a Auth) GoString() string { return "vrrpcompat.Auth(" + a.Type.String() + ")" }

// SimplePassword returns the Auth for a password of 1 to AuthLen bytes. A longer password is an
// error: keepalived silently truncates it, so the excess would protect nothing.
func SimplePassword(password string) (Auth, error) {
	if n := len(password); n == 0 || n > AuthLen {
		return Auth{}, fmt.Errorf("vrrp password of %d bytes: must be 1 to %d; keepalived sends only the first %d "+
			"bytes of a longer one, so use those", n, AuthLen, AuthLen)
	}
	a := Auth{Type: AuthSimple}
	copy(a.Data[:], password)
	return a, nil
}
