import { encode, LIMITS, openPlan } from '../../../protocol/index.ts'
import {
  decodeOutcome,
  decodeProposal,
  decodeReply,
  decodeRequest,
  decodeValue,
  encodeOutcome,
  encodeProposal,
  encodeReply,
  encodeRequest,
  encodeValue,
  genesis,
  type LedgerAction,
  type LedgerValue,
  type ProposerOutcome,
  type VoterReply,
  type VoterRequest,
  withRules,
} from '../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW, plan } from '../../rollout/ledger/fixtures.ts'
import { applied } from '../../rollout/ledger/formats.ts'
import { assertSame, crowd, HOSTILE, nils, type Target } from '../target.ts'
import { parse, print, type Tree } from '../tree.ts'
import { AUTHORITY } from '../world.ts'
import { resign } from './statement.ts'

const opened = (bytes: Uint8Array) => openPlan(AUTHORITY, bytes)
const ordered = plan()
const first = genesis('web', NODES.slice(0, 3))
const started = applied(first, { type: 'start', plan: ordered, now: NOW })
const grant: LedgerAction = { type: 'grant', node: ordered.body.roster[0]!, zone: 'z', unavailable: [], now: NOW }
const granted = applied(started, grant)
const ballot = { round: 3, node: NODES[0]! }
const head = { group: 'web', epoch: 1 }
const placed = plan({
  generation: 2,
  layer: 'db',
  image: image('db'),
  roster: [NODES[1]!],
  maxUnavailable: 1,
  assignment: [NODES[1]!],
  placement: { replicas: 1, tags: [['disk', 'ssd']], hosts: ['db1'], failover: 60_000 },
})
const RULES = { cap: () => 2, mayConvert: () => true }
const convert = withRules(granted, { type: 'start', plan: placed, now: NOW }, RULES, knownPlans)
const converted = applied(granted, convert)
const deployed = applied(converted, { type: 'already', node: NODES[1]!, generation: 2, image: image('db'), now: NOW })
const assign: LedgerAction = {
  type: 'assign',
  app: 'db',
  placement: placed.body.placement!,
  from: [NODES[1]!],
  to: [NODES[2]!],
}
const drain: LedgerAction = { ...grant, node: NODES[1]!, drain: true, apps: ['app', 'db'], cap: 2 }
const accept = (from: LedgerValue, action: LedgerAction): VoterRequest => ({
  type: 'accept',
  ...head,
  ballot,
  value: applied(from, action),
  change: { from, action },
  plan: null,
})
const VALUES = [first, started, granted, converted, applied(deployed, drain, assign)]
const REQUESTS: readonly VoterRequest[] = [
  { type: 'read', ...head },
  { type: 'prepare', ...head, ballot },
  { type: 'install', group: 'web', first },
  { type: 'accept', ...head, ballot, value: granted, change: null, plan: null },
  { type: 'accept', ...head, ballot, value: granted, change: { from: started, action: grant }, plan: ordered },
  accept(first, { type: 'start', plan: ordered, now: NOW }),
  accept(granted, convert),
  accept(deployed, assign),
  accept(deployed, drain),
]
const REPLIES: readonly VoterReply[] = [
  { type: 'state', ballot, value: granted },
  { type: 'promised', accepted: ballot, value: first },
  { type: 'state', ballot, value: deployed },
  { type: 'accepted' },
  { type: 'installed' },
  { type: 'rejected', promised: ballot },
  { type: 'moved', first },
  { type: 'not-installed' },
  { type: 'need-plan' },
  { type: 'illegal', reason: 'no' },
]
const HEAVY = [
  { ...deployed, apps: nils(200_000) },
  { ...granted, permits: nils(900_000) },
  { ...granted, permits: new Array(4_000).fill(granted.permits[0]) },
  { ...granted, targets: crowd(60_000) },
  { ...granted, targets: Object.fromEntries(Array.from({ length: 13_000 }, (_, i) => [`l${i}`, ordered.body.image])) },
  { ...granted, reason: 'x'.repeat(900_000) },
]

export const ledgerValue: Target = {
  name: 'ledger-value',
  maxBytes: LIMITS.ledgerValue + 64,
  refusals: ['corrupt', 'too-large'],
  seeds: () => [...HOSTILE, ...VALUES.map(encodeValue), encode({ ...granted, targets: crowd(10_000) })],
  run: decodeValue,
  verify: (value: LedgerValue) => assertSame('a value', value, decodeValue(encodeValue(value))),
}

export const ledgerRequest: Target = {
  name: 'ledger-request',
  maxBytes: LIMITS.rpcMessage + 64,
  refusals: ['corrupt', 'too-large', 'unauthorized', 'refused'],
  seeds: () => [
    ...HOSTILE,
    ...REQUESTS.map(encodeRequest),
    ...HEAVY.map(value => encode({ type: 'accept', ...head, ballot, value, change: null, plan: null })),
  ],
  run: input => decodeRequest(input, opened),
  verify: (request: VoterRequest) => assertSame('a request', request, decodeRequest(encodeRequest(request), opened)),
  mend(input) {
    const tree = parse(input)
    return tree instanceof Map ? print(mended(tree)) : input
  },
}

/** Gives the plans inside a request valid signatures. */
function mended(tree: Tree): Tree {
  if (!(tree instanceof Map)) return tree
  return new Map(
    [...tree].map(([key, value]) => [
      key,
      key === 'plan' && value instanceof Uint8Array ? resign(value) : mended(value),
    ]),
  )
}

const PROPOSALS: readonly LedgerAction[] = [grant, convert, assign, drain, { type: 'soaked', now: NOW }]

export const ledgerProposal: Target = {
  name: 'ledger-proposal',
  maxBytes: LIMITS.rpcMessage + 64,
  refusals: ['corrupt', 'too-large', 'unauthorized', 'refused'],
  seeds: () => [...HOSTILE, ...[...PROPOSALS, null].map(action => encodeProposal('web', action))],
  run: input => decodeProposal(input, opened),
  verify: (proposal: ReturnType<typeof decodeProposal>) =>
    assertSame('a proposal', proposal, decodeProposal(encodeProposal(proposal.group, proposal.action), opened)),
}

export const ledgerOutcome: Target = {
  name: 'ledger-outcome',
  maxBytes: LIMITS.rpcMessage + 64,
  refusals: ['corrupt', 'too-large'],
  seeds: () => [
    ...HOSTILE,
    ...HEAVY.map(value => encode({ type: 'committed', value })),
    encodeOutcome({ type: 'refused', refusal: { refused: 'turn', reason: 'others first' }, value: granted }),
    encodeOutcome({ type: 'no-quorum', reason: 'x'.repeat(2_000) }),
  ],
  run: decodeOutcome,
  verify: (outcome: ProposerOutcome) => assertSame('an outcome', outcome, decodeOutcome(encodeOutcome(outcome))),
}

export const ledgerReply: Target = {
  name: 'ledger-reply',
  maxBytes: LIMITS.rpcMessage + 64,
  refusals: ['corrupt', 'too-large'],
  seeds: () => [
    ...HOSTILE,
    ...REPLIES.map(encodeReply),
    ...HEAVY.map(value => encode({ type: 'moved', first: value })),
  ],
  run: decodeReply,
  verify: (reply: VoterReply) => assertSame('a reply', reply, decodeReply(encodeReply(reply))),
}
