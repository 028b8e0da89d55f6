/** Normalizes `AB:CD...` or `sha256:abcd...` to upper-case hex. Undefined if it is not a SHA-256 fingerprint. */
export function plainFingerprint(text: string): string | undefined {
  const digits = text
    .replace(/^sha-?256[:=]/i, '')
    .replaceAll(':', '')
    .toUpperCase()
  return /^[0-9A-F]{64}$/.test(digits) ? digits : undefined
}
