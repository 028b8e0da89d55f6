import { setTimeout as sleep } from 'node:timers/promises'
import { formatLaunchToken, generateKeyPair, LAUNCH, type LaunchToken, type NodeId } from '../../../protocol/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Succession } from '../../host/drivers/index.ts'
import type { LayerImages } from './images.ts'
import type { LayerMembers } from './members.ts'

/** After terminating a replacement host, how often and for how long to poll until it is listed as failed or left. */
const GONE_POLL_MS = 1_000
const GONE_TIMEOUT_MS = 300_000
/** How many recent audit log entries are included in this host's evidence. */
const AUDIT_TAIL_ENTRIES = 100

/** Gives the instance driver, which replaces the whole host, access to this host's predecessor and successors. */
export function createSuccession(
  node: NodeContext,
  init: {
    readonly hostName: string
    readonly launched: LaunchToken | undefined
    readonly layer: string
    readonly members: Pick<LayerMembers, 'rosterId'>
    readonly images: Pick<LayerImages, 'fetch'>
  },
): Succession {
  const { trust, network, directory, audit } = node
  const { layer, members, images } = init
  const own = init.launched?.launch.body
  const find: Succession['find'] = host =>
    directory.successors().find(({ replaces }) => replaces?.node === network.self && replaces.host === host)
  return {
    name: own?.host ?? init.hostName,
    launched: own?.layer === layer ? own : undefined,
    createToken(launch) {
      const key = generateKeyPair()
      const body = { ...launch, node: network.self, key: key.publicKey, layer, seat: members.rosterId() }
      return formatLaunchToken({ launch: trust.sign(LAUNCH, body), key })
    },
    find,
    forget(host) {
      const id = find(host)?.id
      if (id !== undefined) void dismissOnceGone(node, id)
    },
    fetch: (image, signal) => images.fetch(image, signal),
    async auditTail() {
      const lines: string[] = []
      for await (const { line } of audit.read({ entry: Math.max(1, audit.tail().seq - AUDIT_TAIL_ENTRIES), line: 0 }))
        lines.push(line)
      return `${lines.join('\n')}\n`
    },
  }
}

/**
 * Removes an abandoned successor from the member list, so that a host that never took over is not reported as failed.
 */
async function dismissOnceGone({ directory, now }: NodeContext, id: NodeId): Promise<void> {
  const end = now() + GONE_TIMEOUT_MS
  while (now() < end) {
    const status = directory.find(id)?.status
    if (status === undefined) return
    if (status === 'failed' || status === 'left') return directory.members()?.dismiss(id, true)
    await sleep(GONE_POLL_MS, undefined, { ref: false })
  }
}
