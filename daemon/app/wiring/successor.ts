import { setTimeout as sleep } from 'node:timers/promises'
import { formatLaunchToken, generateKeyPair, LAUNCH, type NodeId } from '../../../protocol/index.ts'
import type { Kin } from '../../host/drivers/index.ts'
import type { Ground } from './context.ts'

/** How often it is looked whether a host that was ended is known to be gone, and for how long. Milliseconds. */
const GONE = { every: 1_000, within: 300_000 }
/** Entries of this host's audit log that go into the evidence of it. */
const STORY = 100

/** What a layer that is the host itself knows of its kin. `seat`: whose place in the roster this node has. */
export function createKin(ground: Ground, layer: string, seat: () => NodeId, fetch: Kin['fetch']): Kin {
  const { config, trust, network, roster, audit, launched } = ground
  const own = launched?.launch.body
  const find: Kin['find'] = host =>
    roster.all().find(({ replaces }) => replaces?.node === network.self && replaces.host === host)
  return {
    name: own?.host ?? config.name,
    launched: own?.layer === layer ? own : undefined,
    ask(launch) {
      const key = generateKeyPair()
      const body = { ...launch, node: network.self, key: key.publicKey, layer, seat: seat() }
      return formatLaunchToken({ launch: trust.sign(LAUNCH, body), key })
    },
    find,
    forget(host) {
      const id = find(host)?.id
      if (id !== undefined) void dismissOnceGone(ground, id)
    },
    fetch,
    async story() {
      const lines: string[] = []
      for await (const { line } of audit.read({ entry: Math.max(1, audit.tail().seq - STORY), line: 0 }))
        lines.push(line)
      return `${lines.join('\n')}\n`
    },
  }
}

/** A host that never took over is no loss: nobody has to be told of it for as long as others that fail. */
async function dismissOnceGone({ roster, now }: Ground, id: NodeId): Promise<void> {
  const end = now() + GONE.within
  while (now() < end) {
    const status = roster.find(id)?.status
    if (status === undefined) return
    if (status === 'failed' || status === 'left') return roster.members()?.dismiss(id, true)
    await sleep(GONE.every, undefined, { ref: false })
  }
}
