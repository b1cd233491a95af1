package vrrpcompat

import (
	"slices"
	"strings"
	"testing"
)

// matchingNeighbour returns a neighbour with priority 100 whose other settings match v.
func matchingNeighbour(v VirtualRouter, sum Checksum) Neighbour {
	return Neighbour{
		Interface: "eth0",
		Family:    v.Family,
		VRID:      v.VRID,
		From:      highAddr,
		Dialect:   ProtocolVRRP,
		Version:   v.Version,
		Priority:  100,
		Interval:  v.Interval,
		AuthType:  v.Auth.Type,
		auth:      v.Auth,
		Checksum:  sum,
		Addresses: slices.Clone(v.Addresses),
		Adverts:   2,
	}
}

func TestDifferences(t *testing.T) {
	secret := virtual2()
	secret.Auth = Auth{AuthSimple, [8]byte{'a'}}
	both := virtual3()
	both.AlsoV2 = true
	both.Interval = 50
	v6 := VirtualRouter{VRID: 7, Family: IPv6, Version: V3, Interval: 100, Addresses: addrs("fe80::7", "2001:db8::7")}
	v6Reversed := v6
	v6Reversed.Addresses = addrs("2001:db8::7", "fe80::7")
	type diff struct {
		field       ConfigField
		here, there string
		breaks      bool
	}
	for _, c := range []struct {
		name string
		v    VirtualRouter
		edit func(n *Neighbour)
		want []diff
	}{
		{"v3 is no difference", virtual3(), func(*Neighbour) {}, nil},
		{"v2 is no difference", virtual2(), func(*Neighbour) {}, nil},
		{"v2 with the same password is no difference", secret, func(*Neighbour) {}, nil},
		{"v6 is no difference", v6, func(n *Neighbour) {}, nil},
		{"other order is no difference", virtual3(), func(n *Neighbour) { slices.Reverse(n.Addresses) }, nil},
		{"other family is no difference", virtual3(), func(n *Neighbour) { n.Family = IPv6 }, nil},
		{"other virtual router is no difference", virtual3(), func(n *Neighbour) {
			n.VRID = 8
			n.Addresses = addrs("192.0.2.99")
		}, nil},
		{"carp with another id is no difference", virtual3(), func(n *Neighbour) {
			n.VRID = 8
			n.Dialect = ProtocolCARP
		}, nil},
		{"unreadable with another id is no difference", virtual3(), func(n *Neighbour) {
			n.VRID = 8
			n.Dialect = ProtocolUndecodable
		}, nil},
		{"v2 copy where both are sent is no difference", both, func(n *Neighbour) {
			n.Version = V2
			n.Interval = 100
		}, nil},
		{"carp", virtual3(), func(n *Neighbour) { n.Dialect = ProtocolCARP },
			[]diff{{FieldProtocol, "VRRP", "CARP", false}}},
		{"unreadable", virtual3(), func(n *Neighbour) {
			n.Dialect = ProtocolUndecodable
			n.Reject = Reject{ReasonHMACTrailer, 7, 40, 12}
		},
			[]diff{{FieldPacket, "a VRRP advert", "hmac-trailer", true}}},
		{"local VIP under another id", virtual3(), func(n *Neighbour) {
			n.VRID = 8
			n.Addresses = addrs("192.0.2.11", "192.0.2.99")
		},
			[]diff{{FieldVRID, "7", "8", true}}},
		{"collision", virtual3(), func(n *Neighbour) {
			n.Addresses = addrs("192.0.2.98", "192.0.2.99")
			n.Interval = 300
		},
			[]diff{{FieldVRIDCollision, "192.0.2.10, 192.0.2.11", "192.0.2.98, 192.0.2.99", true}}},
		{"version", virtual3(), func(n *Neighbour) { n.Version = V2 }, []diff{{FieldVersion, "3", "2", true}}},
		{"auth type", secret, func(n *Neighbour) {
			n.AuthType = AuthNone
			n.auth = Auth{}
		}, []diff{{FieldAuth, "simple password", "none", true}}},
		{"password", secret, func(n *Neighbour) { n.auth.Data[0] = 'b' }, []diff{
			{FieldAuth, "the configured password", "a different password", true},
		}},
		{"v2 interval", virtual2(), func(n *Neighbour) { n.Interval = 200 }, []diff{{FieldInterval, "1s", "2s", true}}},
		{"v3 interval", virtual3(), func(n *Neighbour) { n.Interval = 50 },
			[]diff{{FieldInterval, "1s", "500ms", false}}},
		{"v2 copy with another interval", both, func(n *Neighbour) {
			n.Version = V2
			n.Interval = 300
		}, []diff{{FieldInterval, "1s", "3s", false}}},
		{"checksum", virtual3(), func(n *Neighbour) { n.Checksum = ChecksumPseudoHeader }, []diff{
			{FieldChecksum, "plain", "pseudo-header", true},
		}},
		{"addresses", virtual3(), func(n *Neighbour) { n.Addresses = addrs("192.0.2.11", "192.0.2.12") },
			[]diff{{FieldAddresses, "192.0.2.10 only", "192.0.2.12 only", true}}},
		{"one address missing", virtual3(), func(n *Neighbour) { n.Addresses = n.Addresses[:1] }, []diff{
			{FieldAddresses, "192.0.2.11 only", "no additional addresses", true},
		}},
		{"first address", v6, func(n *Neighbour) { slices.Reverse(n.Addresses) }, []diff{
			{FieldFirstAddress, "fe80::7", "2001:db8::7", false},
		}},
		{"local first address is not link-local", v6Reversed, func(n *Neighbour) { slices.Reverse(n.Addresses) },
			[]diff{
				{FieldFirstAddress, "2001:db8::7", "fe80::7", false},
			}},
		{"priority", virtual3(), func(n *Neighbour) { n.Priority = 254 }, []diff{{FieldPriority, "254", "254", false}}},
		{"several", virtual2(), func(n *Neighbour) {
			n.Version = V3
			n.Priority = 254
			n.Checksum = ChecksumPlain
		},
			[]diff{{FieldVersion, "2", "3", true}, {FieldPriority, "254", "254", false}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := matchingNeighbour(c.v, ChecksumPlain)
			c.edit(&n)
			var got []diff
			for _, d := range c.v.Differences(&n, 254, ChecksumPlain) {
				got = append(got, diff{d.Field, d.Here, d.There, d.Breaks})
				if d.Advice == "" || !strings.HasPrefix(d.String(),
					d.Field.String()+": local "+d.Here+", remote "+d.There+": ") {
					t.Errorf("Difference.String() = %q, want the form \"FIELD: local HERE, remote THERE: ADVICE\" with advice",
						d)
				}
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("Differences() =\n %+v, want\n %+v", got, c.want)
			}
		})
	}
}

func TestFieldNames(t *testing.T) {
	seen := map[string]bool{}
	for f := ConfigField(1); f < fieldEnd; f++ {
		if name := f.String(); name == "" || strings.Contains(name, "(") || seen[name] {
			t.Errorf("Field(%d).String() = %q, want a unique, defined name", f, name)
		}
		seen[f.String()] = true
	}
	if fieldEnd.String() != "field(12)" || ConfigField(0).String() != "field(0)" {
		t.Errorf("invalid fields print as %q and %q, want field(12) and field(0)", fieldEnd, ConfigField(0))
	}
}
