import { decode, type ErrorCode, EXIT_CODE, encode, FleetError, LIMITS } from '../../../protocol/index.ts'

/** The largest RPC frame: the body plus its envelope. */
export const RPC_FRAME = LIMITS.rpcMessage + 1024
/** Error messages are truncated to this length on the wire. */
const MAX_ERROR_LENGTH = 4096

export interface RpcRequest {
  readonly service: string
  readonly body: Uint8Array
}

export const encodeRequest = ({ service, body }: RpcRequest): Uint8Array => encode([service, body])
export const encodeResponse = (body: Uint8Array): Uint8Array => encode([true, body, true])
export const encodeFailure = ({ code, message, detail }: FleetError): Uint8Array =>
  encode([false, [code, message.slice(0, MAX_ERROR_LENGTH), plainDetail(detail)], true])

/** Decodes a request. Throws `corrupt` or `too-large`. */
export function decodeRequest(frame: Uint8Array): RpcRequest {
  const value = decode(frame, RPC_FRAME)
  const [service, body] = Array.isArray(value) ? (value as unknown[]) : []
  if (typeof service !== 'string' || !(body instanceof Uint8Array))
    throw new FleetError('corrupt', 'the peer sent a malformed RPC request')
  return { service, body }
}

/**
 * Returns the body of a response, or throws the peer's error after validating its code and truncating its message.
 * Throws `corrupt` or `too-large` on a malformed response. `onReusable` is called first if the response's third field
 * marks the stream as reusable. fleetd 0.1 and 0.2 neither send nor read that field.
 */
export function decodeResponse(frame: Uint8Array, onReusable?: () => void): Uint8Array {
  const value = decode(frame, RPC_FRAME)
  const [ok, result, isReusable] = Array.isArray(value) ? (value as unknown[]) : []
  if (isReusable === true) onReusable?.()
  if (ok === true && result instanceof Uint8Array) return result
  const [code, message, detail] = ok === false && Array.isArray(result) ? (result as unknown[]) : []
  if (typeof code !== 'string' || typeof message !== 'string')
    throw new FleetError('corrupt', 'the peer sent a malformed RPC response')
  const known: ErrorCode = Object.hasOwn(EXIT_CODE, code) ? (code as ErrorCode) : 'internal'
  // Accept only a plain object: a byte array would expand to one entry per byte.
  const isDetail = typeof detail === 'object' && detail !== null && Object.getPrototypeOf(detail) === Object.prototype
  throw new FleetError(known, message.slice(0, MAX_ERROR_LENGTH), {
    detail: isDetail ? plainDetail(detail as Record<string, unknown>) : {},
  })
}

/** Keeps only the scalar fields of an error's detail. */
function plainDetail(detail: Readonly<Record<string, unknown>>): Record<string, unknown> {
  const plain = (value: unknown) => ['string', 'number', 'boolean'].includes(typeof value)
  return Object.fromEntries(Object.entries(detail).filter(([, value]) => plain(value)))
}
