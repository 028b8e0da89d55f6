import { setTimeout as wait } from 'node:timers/promises'
import {
  FleetError,
  type Millis,
  NO_NODE,
  type NodeId,
  RECOVERY,
  type RecoveryDraft,
  recoverySchema,
  sign,
  toDocument,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { checked } from '../../input/checked.ts'
import { groupOr } from '../../nodes/find.ts'
import { plain, plural, short } from '../../output/text.ts'
import { printWarnings } from '../../output/warnings.ts'
import { assertOperator, readAuthority } from '../../trust/authority.ts'
import { loadKey } from '../../trust/keys/store.ts'

interface Options {
  readonly lost?: readonly string[]
  readonly reason: string
  readonly dryRun?: true
}

/** How long to wait for the new voters to receive the recovery before reporting an error. */
const RECOVERY_TIMEOUT_MS = 30_000

/**
 * Signs a recovery that drops a ledger's unreachable voters. The operator must name each voter to drop, because
 * fleetctl cannot tell whether an unreachable voter is gone permanently.
 */
export async function ledgerRecover(
  context: Context,
  group: string | undefined,
  { lost = [], reason, dryRun }: Options,
): Promise<void> {
  const { client } = context
  const params = { group: await groupOr(context, group) }
  const [draft, { members }, authority] = await Promise.all([
    client.call('GET /v1/ledger/:group/recovery', { params }),
    client.call('GET /v1/members'),
    readAuthority(context),
  ])
  const nameOf = (node: NodeId): string => members.find(member => member.id === node)?.name ?? node
  const layers = members.flatMap(member => member.layers)
  const imageOf = (digest: string): string => {
    const version = layers.find(layer => layer.digest === digest)?.version
    return version ? `${short(digest)} (${version})` : short(digest)
  }
  const { recovery, silent } = draft
  assertAsAsked(draft, params.group)
  const refusal = refusalOfLost(silent, lost, nameOf, params.group)
  if (dryRun === true) {
    context.show(draft, () => describe(draft, nameOf, imageOf))
    // Only a warning, because scripts rely on the exit code of a dry run.
    if (lost.length > 0 && refusal !== undefined)
      printWarnings(context, [plain(`the recovery would be refused: ${refusal}`)])
    return
  }
  if (refusal !== undefined) throw new FleetError('refused', refusal)
  if (!context.json) context.say(describe(draft, nameOf, imageOf))
  const operator = await loadKey(context)
  assertOperator(authority, operator.publicKey, context.keyFile)
  const body = checked(recoverySchema, { ...recovery, reason })
  const signed = sign(RECOVERY, authority.fleet, Date.now() as Millis, body, [operator])
  await client.call('POST /v1/recoveries', { body: { statement: toDocument(signed.bytes) } })
  const ledger = await waitForLedger(context, params)
  const voters = ledger.voters.map(({ name }) => name).join(', ')
  context.show(
    { ...ledger, rebuilt: draft.rebuilt },
    () => `recovered the ledger of group ${params.group} with voters ${voters} (epoch ${ledger.epoch})`,
  )
  if (ledger.permits.length > 0)
    context.hint(
      `After a recovery, each host holds a permit and counts as down until it releases the permit, which running hosts do automatically. Run "fleetctl node write-off" for hosts that are gone. To see which still hold a permit, run: fleetctl ledger show ${params.group}`,
    )
}

/** Throws `refused` if the daemon's draft is for another group, or drops a voter not listed as unreachable. */
function assertAsAsked({ recovery, silent }: RecoveryDraft, group: string): void {
  const hidden = recovery.lost.find(node => node !== NO_NODE && !silent.some(each => each.node === node))
  if (recovery.group === group && hidden === undefined) return
  const fault =
    hidden === undefined ? `is for group ${recovery.group}` : `marks ${hidden} as lost, but it is still reachable`
  throw new FleetError(
    'refused',
    `cannot recover the ledger of group ${group}: the daemon's recovery proposal ${fault}; nothing was signed; select a different member with --api`,
  )
}

/** Summarizes everything that the operator approves by signing the recovery. */
function describe(
  { recovery, rebuilt }: RecoveryDraft,
  nameOf: (node: NodeId) => string,
  imageOf: (digest: string) => string,
): string {
  const { group, voters, members, fenced, targets, denied } = recovery
  const listOf = (items: readonly string[]): string => (items.length === 0 ? 'none' : items.toSorted().join(', '))
  const lines = [
    `recovery of the ledger of group ${group}:`,
    `  new voters:     ${listOf(voters.map(nameOf))}`,
    `  written off:    ${listOf(fenced.filter(node => node !== NO_NODE).map(nameOf))}`,
    `  hold a permit:  ${listOf(members.map(({ node }) => nameOf(node)))} (${plural(members.length, 'host')})`,
    `  targets:        ${listOf(Object.entries(targets).map(([layer, image]) => `${layer} ${imageOf(image)}`))}`,
    `  denied images:  ${listOf(denied.map(short))}`,
  ]
  if (rebuilt === true)
    lines.push(
      'Warning: no current copy of the ledger survives. The target images were inferred from what most members run. Any denied images and written-off hosts not listed above were forgotten, so an image that failed can be rolled out again.',
    )
  return lines.map(plain).join('\n')
}

/** Explains why `--lost` is refused. Undefined if it names exactly the unreachable voters. */
function refusalOfLost(
  silent: RecoveryDraft['silent'],
  named: readonly string[],
  nameOf: (node: NodeId) => string,
  group: string,
): string | undefined {
  const isNamed = (node: NodeId): boolean => named.includes(node) || named.includes(nameOf(node))
  const invalid = named.find(name => !silent.some(({ node }) => node === name || nameOf(node) === name))
  if (invalid !== undefined)
    return `${invalid} is not an unreachable voter of group ${group}; ${silent.length === 0 ? 'every voter is running, so leave out --lost' : `the unreachable voters are ${silent.map(({ node }) => nameOf(node)).join(', ')}`}`
  if (silent.every(({ node }) => isNamed(node))) return undefined
  const flags = silent.map(({ node }) => `--lost ${nameOf(node)}`).join(' ')
  return `${silent.map(({ node, reason }) => `${nameOf(node)} (${reason})`).join(', ')} ${silent.length === 1 ? 'does not answer; confirm that it' : 'do not answer; confirm that each'} is powered off and will never come back, then run: fleetctl ledger recover ${group} ${flags} --reason ...`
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
