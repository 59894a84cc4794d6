/**
 * Whether a name matches a pattern in which `*` matches zero or more characters. It backtracks only to the last `*` and
 * builds no regular expression, so even an untrusted pattern costs at most `pattern.length * name.length` steps.
 *
 * @param anyCharacter Makes `?` match one character, as in OpenSSH's patterns.
 */
export function matchesPattern(pattern: string, name: string, anyCharacter?: '?'): boolean {
  let inPattern = 0;
  let inName = 0;
  /** Position of the last `*`. After a mismatch, matching resumes there with the `*` consuming one more character. */
  let star = -1;
  let starEnd = 0;
  while (inName < name.length) {
    if (pattern[inPattern] === '*') {
      star = inPattern;
      starEnd = inName;
      inPattern += 1;
    } else if (
      inPattern < pattern.length &&
      (pattern[inPattern] === name[inName] || pattern[inPattern] === anyCharacter)
    ) {
      inPattern += 1;
      inName += 1;
    } else if (star >= 0) {
      starEnd += 1;
      inName = starEnd;
      inPattern = star + 1;
    } else {
      return false;
    }
  }
  while (pattern[inPattern] === '*') inPattern += 1;
  return inPattern === pattern.length;
}
