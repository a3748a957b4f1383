package spec

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"go.yaml.in/yaml/v3"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// Encode writes a value of this package as YAML, below a comment.
func Encode(comment string, value any) []byte {
	out := bytes.NewBufferString(comment)
	encoder := yaml.NewEncoder(out)
	encoder.SetIndent(2)
	if err := errors.Join(encoder.Encode(value), encoder.Close()); err != nil {
		panic(err) // plain structs always have an encoding
	}
	return out.Bytes()
}

// Decode reads what Encode has written and a person may have edited. An unknown key is an error. A text keeps its
// spelling, even if it looks like a number or a boolean.
func Decode(text []byte, into any) error {
	decoder := yaml.NewDecoder(bytes.NewReader(yamltree.PlainText(text)))
	decoder.KnownFields(true)
	switch err := decoder.Decode(into); {
	case errors.Is(err, io.EOF):
		return errors.New("it is empty")
	case err != nil:
		return fmt.Errorf("read %w", err)
	}
	var more any
	if err := decoder.Decode(&more); more != nil || err != nil && !errors.Is(err, io.EOF) {
		return errors.New("it has more than one YAML document")
	}
	return nil
}
