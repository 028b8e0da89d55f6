import { setTimeout as wait } from 'node:timers/promises'
import {
  FleetError,
  type Millis,
  type NodeId,
  RECOVERY,
  type RecoveryDraft,
  recoverySchema,
  sign,
  toDocument,
} from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { groupOr } from '../nodes.ts'
import { assertOperator, readAuthority } from './authority.ts'
import { checked } from './checked.ts'
import { loadKey } from './key-store.ts'

interface Options {
  readonly lost?: readonly string[]
  readonly reason: string
}

/** How long to wait for the new voters to receive the recovery before reporting an error. */
const RECOVERY_TIMEOUT_MS = 30_000

/**
 * Signs a recovery that drops a ledger's unreachable voters. The operator must name each one, because fleetctl can see
 * that a voter is unreachable but not that it is gone permanently.
 */
export async function run(
  context: Context,
  group: string | undefined,
  { lost = [], reason }: Options,
): Promise<undefined> {
  const { client } = context
  const params = { group: await groupOr(context, group) }
  const [{ recovery, silent }, { members }, authority] = await Promise.all([
    client.call('GET /v1/ledger/:group/recovery', { params }),
    client.call('GET /v1/members'),
    readAuthority(context),
  ])
  const nameOf = (node: NodeId): string => members.find(member => member.id === node)?.name ?? node
  assertNamed(silent, lost, nameOf, params.group)
  const operator = await loadKey(context)
  assertOperator(authority, operator.publicKey, context.keyFile)
  const body = checked(recoverySchema, { ...recovery, reason })
  const signed = sign(RECOVERY, authority.fleet, Date.now() as Millis, body, [operator])
  await client.call('POST /v1/recoveries', { body: { statement: toDocument(signed.bytes) } })
  const ledger = await waitForLedger(context, params)
  const voters = ledger.voters.map(({ name }) => name).join(', ')
  context.show(
    ledger,
    () =>
      `recovered the ledger of group ${params.group} with voters ${voters} (epoch ${ledger.epoch}); ${ledger.permits.length} of ${recovery.members.length} permits are held until their hosts confirm that they are in service`,
  )
  context.hint(`Write off hosts that are gone. List the permits with: fleetctl ledger show ${params.group}`)
  return
}

function assertNamed(
  silent: RecoveryDraft['silent'],
  named: readonly string[],
  nameOf: (node: NodeId) => string,
  group: string,
): void {
  const isNamed = (node: NodeId): boolean => named.includes(node) || named.includes(nameOf(node))
  const stranger = named.find(name => !silent.some(({ node }) => node === name || nameOf(node) === name))
  if (stranger !== undefined)
    throw new FleetError(
      'refused',
      `${stranger} is not an unreachable voter of group ${group}; the unreachable voters are ${silent.map(({ node }) => nameOf(node)).join(', ')}`,
    )
  if (silent.every(({ node }) => isNamed(node))) return
  const flags = silent.map(({ node }) => `--lost ${nameOf(node)}`).join(' ')
  throw new FleetError(
    'refused',
    `${silent.map(({ node, reason }) => `${nameOf(node)} (${reason})`).join(', ')} do not answer; confirm that each is powered off and will never come back, then run: fleetctl ledger recover ${group} ${flags} --reason ...`,
  )
}

/** Reads the ledger, retrying until the new voters have received the recovery. */
async function waitForLedger({ client, signal }: Context, params: { group: string }) {
  const end = Date.now() + RECOVERY_TIMEOUT_MS
  for (;;) {
    try {
      return await client.call('GET /v1/ledger/:group', { params })
    } catch (error) {
      if (signal.aborted || Date.now() > end) throw error
      await wait(500, undefined, { signal })
    }
  }
}
