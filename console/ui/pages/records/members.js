// Takes a JSON object apart without parsing its values, so that digits, order and escapes stay as written.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]/g;

/**
 * Returns the JSON text of each member, or nothing if the value is no object.
 * @param {string} json Valid JSON.
 */
export function members(json) {
  /** @type {Map<string, string>} */
  const found = new Map();
  if (!json.trimStart().startsWith("{")) return found;
  let [depth, start, name] = [0, -1, ""];
  for (const { 0: token, index } of json.matchAll(TOKEN)) {
    if (depth === 1) {
      if (start < 0 && token[0] === '"') name = JSON.parse(token);
      else if (token === ":") start = index + 1;
      else if (start >= 0 && (token === "," || token === "}")) {
        found.set(name, json.slice(start, index).trim());
        start = -1;
      }
    }
    if (token === "{" || token === "[") depth++;
    else if (token === "}" || token === "]") depth--;
  }
  return found;
}

/**
 * The content of a JSON string, the text of any other value, or null.
 * @param {string} json
 * @returns {string | null}
 */
export function unquote(json) {
  return json === "null" || json[0] === '"' ? JSON.parse(json) : json;
}
