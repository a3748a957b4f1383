package api

import "context"

// TargetReport is a member's description of the target of a DCS migration. It reveals no secret, because Digest is
// keyed with a random value that the client chose for this request.
type TargetReport struct {
	// InForce is the store that this member uses. File is the one that its file names.
	InForce string `json:"in_force"`
	File    string `json:"file"`
	// Epoch identifies the last migration that the member remembers.
	Epoch string `json:"epoch,omitempty"`
	// Target is regent.dcs_target.
	Target string `json:"target,omitempty"`
	Digest string `json:"digest,omitempty"`
	// Problem says why the member can't take part in a migration. It is empty if it can.
	Problem string `json:"problem,omitempty"`
}

// target answers POST /dcs-target, whose body is {"key": …}. Its only effect is that the target is opened.
func (s *Server) target(ctx context.Context, r *request) *reply {
	var asked struct {
		Key string `json:"key"`
	}
	switch refusal := r.decode(&asked); {
	case refusal != nil:
		return refusal
	case len(asked.Key) < 16:
		return badRequest("The body needs a key of at least 16 characters")
	case s.opt.Target == nil:
		return badRequest("This member can't open another DCS now")
	}
	ctx, cancel := context.WithTimeout(ctx, s.storeTimeout())
	defer cancel()
	return s.encoded(s.opt.Target(ctx, asked.Key))
}
