// Connects `Certificates` to the disk, the network and the certificate authorities.
import { join } from 'node:path'
import * as z from 'zod'
import { type Digest, encode, FleetError, fields, type NodeId, settings, sha256 } from '../../../protocol/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import { openJsonFile } from '../../base/state/index.ts'
import { withDeadline } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import { type Codec, defineRpc, message } from '../../network/rpc/define.ts'
import type { Secrets } from '../secrets/index.ts'
import { Certificates, type CertificatesInit, ORDER_TIMEOUT_MS } from './certificates.ts'
import { entrySchema, MAX_PEM } from './entries.ts'
import { type IssueInput, run as issue } from './issue.job.ts'
import { seal, unseal } from './keys.ts'

const REQUEST_TIMEOUT_MS = 5_000
const MAX_MESSAGE = 2 * MAX_PEM

const sealed = fields.bytes(MAX_MESSAGE)
/** Both messages are sealed with the ingress's secret, since a host can claim a group that it was not admitted to. */
const EXCHANGE = defineRpc('certificates', {
  request: message(z.object({ version: fields.digest, sealed }), 2 * MAX_MESSAGE),
  response: message(sealed.nullable(), 2 * MAX_MESSAGE),
})
const REQUEST = message(z.object({ entry: entrySchema, wantsLease: z.boolean() }), MAX_MESSAGE)
const REPLY = message(z.object({ entry: entrySchema, isGranted: z.boolean() }), MAX_MESSAGE)

export interface Order extends IssueInput {
  /** The version of `secret`. */
  readonly version: Digest
}

const issuerPrefix = (version: Digest): string => version.slice(0, 32)

export const issuerOf = ({ version, acme }: Pick<Order, 'version' | 'acme'>): string =>
  issuerPrefix(version) + sha256(encode(acme?.directory ?? null)).slice(0, 16)

export interface OpenInit extends Pick<CertificatesInit<Order>, 'hosts' | 'knowsGroup' | 'now' | 'random' | 'log'> {
  readonly dataDir: string
  readonly network: Network
  readonly secrets: Pick<Secrets, 'stored'>
}

export async function openCertificates({ dataDir, network, secrets, ...init }: OpenInit): Promise<Certificates<Order>> {
  const { self } = network
  const file = await openJsonFile(join(dataDir, 'certificates.json'), z.array(entrySchema))
  const inTurn = createSerialQueue()
  const certificates: Certificates<Order> = new Certificates({
    ...init,
    self,
    stored: file.initial ?? [],
    save: entries => inTurn(() => file.save([...entries])),
    issue: (order, outer) =>
      withDeadline(outer, ORDER_TIMEOUT_MS, signal =>
        issue({ ...order, now: init.now() }, {}, signal).catch(error => {
          throw signal.aborted ? new Error(`the order did not end within ${ORDER_TIMEOUT_MS / 1000} s`) : error
        }),
      ),
    async ask(host, request, { secret, version }, outer) {
      const question = { version, sealed: seal(secret, contextOf('request', self, host), REQUEST.encode(request)) }
      const answer = await withDeadline(outer, REQUEST_TIMEOUT_MS, signal =>
        EXCHANGE.call(network, host, question, signal),
      )
      return answer && opened(REPLY, secret, contextOf('reply', self, host), answer)
    },
  })
  EXCHANGE.serve(network, async ({ version, sealed }, from) => {
    const secret = secrets.stored(settings.INGRESS_SECRET, version)
    if (secret === undefined) return null
    const request = opened(REQUEST, secret, contextOf('request', from, self), sealed)
    // A host that has only an earlier version of the secret must not reach the certificates of a later one.
    if (!request.entry.issuer.startsWith(issuerPrefix(version))) return null
    const reply = await certificates.answer(from, request)
    return seal(secret, contextOf('reply', from, self), REPLY.encode(reply))
  })
  return certificates
}

/** Binds a message to its two hosts, so that one without the secret cannot pass it on as its own. */
const contextOf = (kind: 'request' | 'reply', asker: NodeId, witness: NodeId): string => `${kind} ${asker} ${witness}`

function opened<T>(codec: Codec<T>, secret: string, context: string, sealed: Uint8Array): T {
  const bytes = unseal(secret, context, sealed)
  if (bytes === undefined)
    throw new FleetError('unauthorized', "the message is not sealed with the group's ingress key")
  return codec.decode(bytes)
}
