import { plain } from '../output/text.ts'

/** Decodes an API payload, which is unpadded base64url. */
export const bytesOf = (payload: string): Buffer => Buffer.from(payload, 'base64url')

/** A payload as one line of text, without control characters. */
export const payloadText = (payload: string): string => plain(bytesOf(payload).toString().trimEnd())

/** A payload for JSON output: `payload` if it is UTF-8, otherwise `payloadBase64`. */
export function payloadFields(payload: string): { payload: string } | { payloadBase64: string } {
  const bytes = bytesOf(payload)
  const text = bytes.toString()
  return Buffer.compare(Buffer.from(text), bytes) === 0
    ? { payload: text }
    : { payloadBase64: bytes.toString('base64') }
}
