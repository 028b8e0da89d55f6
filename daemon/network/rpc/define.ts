// Typed RPCs. One definition gives both ends the service's name, and the format and size limit of each message.
import type * as z from 'zod'
import {
  type Address,
  check,
  decode,
  encode,
  FleetError,
  issueText,
  LIMITS,
  type NodeId,
} from '../../../protocol/index.ts'
import type { RpcTransport } from '../network.ts'

/** How one kind of message is turned into bytes and back. */
export interface Codec<T> {
  encode(value: T): Uint8Array
  /** Throws `corrupt` or `too-large`. `what` names the message in the error, which quotes none of its values. */
  decode(bytes: Uint8Array, what?: string): T
}

/** A msgpack value that must match `schema`, and have at most `maxBytes` bytes and `maxValues` parts. */
export function message<T>(schema: z.ZodType<T>, maxBytes: number = LIMITS.rpcMessage, maxValues?: number): Codec<T> {
  return {
    encode,
    decode(bytes, what = 'message') {
      const parsed = check(schema, decode(bytes, maxBytes, maxValues))
      if (!parsed.success) throw new FleetError('corrupt', `malformed ${what}: ${issueText(parsed.issue)}`)
      return parsed.data
    },
  }
}

/** Bytes that the receiver checks itself, such as a signed statement. */
export const BYTES: Codec<Uint8Array> = { encode: bytes => bytes, decode: bytes => bytes }
/** No message: nothing is sent, and whatever arrives is ignored. */
export const EMPTY: Codec<void> = { encode: () => new Uint8Array(), decode: () => undefined }
/** Like EMPTY, but msgpack's nil is sent. */
export const NIL: Codec<void> = { encode: () => encode(null), decode: () => undefined }

export interface Rpc<Request, Response> {
  readonly service: string
  readonly request: Codec<Request>
  readonly response: Codec<Response>
  /** Registers the handler, so call it before the network starts. What the handler throws reaches the caller. */
  serve(
    network: Pick<RpcTransport, 'serve'>,
    handler: (request: Request, from: NodeId, signal: AbortSignal) => Response | Promise<Response>,
  ): void
  /** Rejects like `Network.request`, or with `corrupt` or `too-large` if the response is invalid. */
  call(
    network: Pick<RpcTransport, 'request'>,
    peer: NodeId,
    request: Request,
    signal: AbortSignal,
    addresses?: readonly Address[],
  ): Promise<Response>
}

export type RequestOf<R> = R extends { readonly request: Codec<infer T> } ? T : never
export type ResponseOf<R> = R extends { readonly response: Codec<infer T> } ? T : never

export function defineRpc<Request, Response>(
  service: string,
  { request, response }: Pick<Rpc<Request, Response>, 'request' | 'response'>,
): Rpc<Request, Response> {
  const names = { request: `${service} request`, response: `${service} response` }
  return {
    service,
    request,
    response,
    serve: (network, handler) =>
      network.serve(service, (from, body, signal) => {
        const answer = handler(request.decode(body, names.request), from, signal)
        return answer instanceof Promise ? answer.then(response.encode) : response.encode(answer)
      }),
    async call(network, peer, question, signal, addresses) {
      const options = addresses === undefined ? { signal } : { signal, addresses }
      return response.decode(await network.request(peer, service, request.encode(question), options), names.response)
    },
  }
}
