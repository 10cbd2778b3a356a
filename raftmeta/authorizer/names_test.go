package authorizer

import (
	"crypto/x509"
	"encoding/hex"
	"testing"
)

// Expected values come from X500Principal.getName in Java 21.
func TestDistinguishedNamesMatchJava(t *testing.T) {
	for subject, want := range map[string]string{
		"305d310b3009060355040613024652310a30080603550408130158310e300c06035504071305506172697331133011060355040a130a41636d652c20496e632e310c300a060355040b13034f7073310f300d06035504031306636c69656e74": `CN=client,OU=Ops,O=Acme\, Inc.,L=Paris,ST=X,C=FR`,
		"3022310a3008060355040a1301633114300806035504031301613008060355040b130162":                                                                 `CN=a+OU=b,O=c`,
		"3022310a300806035504031301783114301206092a864886f70d01090116056140622e63":                                                                 `1.2.840.113549.1.9.1=#16056140622e63,CN=x`,
		"304231133011060a0992268993f22c6401191603636f6d31173015060a0992268993f22c64011916076578616d706c6531123010060a0992268993f22c64010113027531": `UID=u1,DC=example,DC=com`,
		"3021310e300c060355040a0c052368617368310f300d06035504031306206c65616420":                                                                   `CN=\ lead\ ,O=\#hash`,
		"3025310c300a060355040a13037820793115301306035504030c0c613d623b633c643e22655c66":                                                           `CN=a\=b\;c\<d\>\"e\\f,O=x y`,
		"3027310c300a06035504091303732031310a3008060355040313017a310b3009060355040513023132":                                                       `2.5.4.5=#13023132,CN=z,STREET=s 1`,
		"3023310f300d060355040a0c06e697a5e69cac3110300e06035504030c074ac3bc7267656e":                                                               `CN=Jürgen,O=日本`,
		"301d310c300a060355040a0c03612362310d300b0603550403130461202062":                                                                           `CN=a  b,O=a\#b`,
		"30123110300e06035504031307202074776f2020":                                                                                                 `CN=\ \ two\ \ `,
	} {
		der, err := hex.DecodeString(subject)
		if err != nil {
			t.Fatal(err)
		}
		if got := DistinguishedName(der); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	if got := DistinguishedName([]byte("no name")); got != "" {
		t.Errorf("%q", got)
	}
}

func TestCertificateThatNoRuleMatchesHasNoPrincipal(t *testing.T) {
	certificate := &x509.Certificate{RawSubject: []byte("\x30\x0c\x31\x0a\x30\x08\x06\x03\x55\x04\x03\x13\x01a")}
	for want, rule := range map[string]NameRule{
		"CN=a":        nil,
		"CN=a mapped": func(name string) (string, bool) { return name + " mapped", true },
		"":            func(name string) (string, bool) { return name, false },
	} {
		if got, err := Certified(certificate, rule); got != want || (err != nil) != (want == "") {
			t.Errorf("%q, %v, want %q", got, err, want)
		}
	}
}

// A value that is no text is printed in hexadecimal (RFC 2253, section 2.4), so it cannot equal another name.
func TestUnusualSubjectsNameNoOtherPrincipal(t *testing.T) {
	const cn = "\x06\x03\x55\x04\x03"
	for subject, want := range map[string]string{
		"\x30\x0c\x31\x0a\x30\x08" + cn + "\x02\x01\x07":      "CN=#020107",
		"\x30\x0e\x31\x0c\x30\x08" + cn + "\x13\x01a\x05\x00": "", // the set has an element that is no attribute
	} {
		if got := DistinguishedName([]byte(subject)); got != want {
			t.Errorf("%x: %q, want %q", subject, got, want)
		}
	}
}
