/** The minimum length of a secret's fragment or encoding to redact. Shorter strings would match ordinary text. */
const MIN_PART_LENGTH = 8

/** The encodings and recognizable parts of a value that a program is likely to print. */
export function disguisesOf(value: string): string[] {
  const lines = value.split(/[\r\n]+/).map(line => line.trim())
  const parts = [...lines, ...passwordsIn(value)].filter(part => part.length >= MIN_PART_LENGTH)
  const escaped = [value, ...parts].flatMap(escapesOf)
  const bytes = Buffer.from(value)
  const encoded = [...base64Of(bytes), bytes.toString('hex')].filter(text => text.length >= MIN_PART_LENGTH)
  return [value.trim(), ...parts, ...escaped, ...encoded]
}

/** Extracts the password from a connection URL, because database clients may print the password on its own. */
function passwordsIn(value: string): string[] {
  const password = /^[a-z][a-z0-9+.:-]{0,31}:\/\/[^:/@\s]*:(\S+)@/i.exec(value)?.[1]
  if (password === undefined) return []
  try {
    return [password, decodeURIComponent(password)]
  } catch {
    return [password]
  }
}

function escapesOf(text: string): string[] {
  const json = JSON.stringify(text).slice(1, -1)
  const url = encodeURIComponent(text)
  const strictUrl = url.replace(/[!'()*]/g, character => `%${hex(character, 2).toUpperCase()}`)
  return [
    json,
    // The escapes used by the JSON encoders of Python, Go and PHP.
    json.replace(/[\u007f-\uffff]/g, unicodeEscape),
    json.replace(/[<>&]/g, unicodeEscape),
    json.replace(/[\u007f-\uffff]/g, unicodeEscape).replaceAll('/', '\\/'),
    // The value as it appears inside single quotes, which is how Node.js and Python print environment variables.
    json.replaceAll('\\"', '"'),
    json.replaceAll('\\"', '"').replaceAll("'", "\\'"),
    text.replaceAll("'", "'\\''"),
    url,
    strictUrl,
    strictUrl.replaceAll('%20', '+'),
    strictUrl.replaceAll('%2F', '/'),
    encodeURI(text),
    new URLSearchParams({ v: text }).toString().slice('v='.length),
  ]
}

const hex = (character: string, digits: number): string => character.charCodeAt(0).toString(16).padStart(digits, '0')
const unicodeEscape = (character: string): string => `\\u${hex(character, 4)}`

/**
 * Returns the base64 forms of a value: on its own, and at each of the three byte alignments that it can have inside
 * longer data, such as an HTTP Basic credential.
 */
function base64Of(bytes: Buffer): string[] {
  const inner = [0, 1, 2].map(skipped => {
    const rest = bytes.subarray(skipped)
    return rest.subarray(0, rest.length - (rest.length % 3))
  })
  return [bytes, ...inner].flatMap(part => [part.toString('base64'), part.toString('base64url')])
}
