package vrrpcompat

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestSimplePassword(t *testing.T) {
	for password, want := range map[string][8]byte{
		"a":        {'a'},
		"12345678": {'1', '2', '3', '4', '5', '6', '7', '8'},
	} {
		if a, err := SimplePassword(password); err != nil || a != (Auth{AuthSimple, want}) {
			t.Errorf("SimplePassword(%q) = type %v, data %v, error %v; want a simple password with data %v",
				password, a.Type, a.Data, err, want)
		}
	}
	for _, password := range []string{"", "123456789"} {
		if a, err := SimplePassword(password); err == nil || a != (Auth{}) || !strings.Contains(err.Error(), "1 to 8") {
			t.Errorf("SimplePassword(%d bytes) = %v, %v; want no Auth and an error that names the limit of 1 to 8",
				len(password), a, err)
		}
	}
}

// TestPasswordIsNotPrinted checks that no formatted advert or rejection contains the password.
func TestPasswordIsNotPrinted(t *testing.T) {
	secret := must.Get(SimplePassword("tell-no1"))(t)
	a := Advert{Version: V2, VRID: 7, Auth: secret}
	v := VirtualRouter{VRID: 7, Version: V2}
	reject := v.CheckAdvert(a, referencePackets[0].meta.Source, referencePackets[0].meta.Destination)
	for _, text := range []string{fmt.Sprintf("%v", a), fmt.Sprintf("%+v", a), fmt.Sprintf("%#v", a),
		fmt.Sprint(secret), reject.Error(), fmt.Sprintf("%#v", *reject)} {
		if strings.Contains(text, "tell") || strings.Contains(text, "116 101 108 108") ||
			strings.Contains(text, "0x74, 0x65") {
			t.Errorf("formatted text %q contains the password, want it omitted", text)
		}
	}
}

func TestAuthTypeNames(t *testing.T) {
	for at, want := range map[AuthType]string{AuthNone: "none", AuthSimple: "simple password", AuthAH: "ah",
		9: "auth(9)"} {
		if got := at.String(); got != want {
			t.Errorf("AuthType(%d).String() = %q, want %q", uint8(at), got, want)
		}
	}
}
