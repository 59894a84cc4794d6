import { distance } from 'fastest-levenshtein';

/** Returns the known names that are closest to a misspelt one, unless they differ from it by more than `maxEdits`. */
export function findClosestNames(name: string, known: readonly string[], maxEdits: number): readonly string[] {
  const edits = known.map((other) => distance(name, other));
  const least = edits.reduce((a, b) => Math.min(a, b), maxEdits);
  const closest = known.filter((_, index) => edits[index] === least);
  // Swapping two letters counts as two edits, but is likelier than two unrelated ones.
  const reordered = closest.filter((other) => sortLetters(other) === sortLetters(name));
  return reordered.length > 0 ? reordered : closest;
}

function sortLetters(name: string): string {
  return name.split('').sort().join('');
}
