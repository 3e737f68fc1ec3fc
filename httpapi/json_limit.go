package httpapi

// Nested or numerous JSON values take hundreds of times their size in stack and heap while they are decoded, which no
// budget covers. These limits exceed what any route accepts.
const (
	maxJSONDepth  = 16
	maxJSONValues = 1024
)

// checkJSONLimits must be called before a client's JSON is decoded. It may miscount after a syntax error, but a decoder
// stops there.
func checkJSONLimits(text []byte) *problem {
	depth, values := 0, 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			for i++; i < len(text) && text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		case '[', '{':
			depth++
			values++
		case ']', '}':
			depth--
		case ',':
			values++
		}
		if depth > maxJSONDepth || values > maxJSONValues {
			return invalidRequest("", "JSON must not have more than %d values or %d levels of nesting", maxJSONValues, maxJSONDepth)
		}
	}
	return nil
}
