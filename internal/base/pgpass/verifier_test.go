package pgpass

import "testing"

func TestVerifiers(t *testing.T) {
	// RFC 7677's password and salt.
	const known = "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:" +
		"wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="
	made, err := Verifier("pencil")
	if err != nil {
		t.Fatal(err)
	}
	for _, verifier := range []string{known, made, "md520c46e3762c864548e296b33c3406aa9"} {
		if !Verifies(verifier, "user", "pencil") || Verifies(verifier, "user", "pen") {
			t.Errorf("%s is not that of pencil alone", verifier)
		}
	}
}
