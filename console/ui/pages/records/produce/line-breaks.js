// A text area turns each line break into a line feed. These functions undo that for an edited copy.

/**
 * The one kind of line break that a text has, or null if it mixes several.
 * @param {string} text
 */
export function lineBreakOf(text) {
  const [first = "\n", other] = new Set(text.match(/\r\n?|\n/g));
  return other === undefined ? first : null;
}

/**
 * @param {string} edited The value of a text area.
 * @param {string} original
 */
export function restoreLineBreaks(edited, original) {
  return edited.replaceAll("\n", lineBreakOf(original) ?? "\n");
}
