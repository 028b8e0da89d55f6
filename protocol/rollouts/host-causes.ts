// The reasons why a host can be out of service, unhealthy or off its target image, and the wording and remedy of each.
// `hostCauseOf` in rollout/host/drift decides which one applies. A new cause needs a case there, and its facts and a
// row here. This file is bundled into the web page, so it must not import any schema.
import type { PermitView, Remedy, Standing } from '../api/index.ts'
import type { NodeId } from '../identity/ids.ts'
import { formatDuration, span } from '../input/duration.ts'
import type { LayerStatus } from '../statements/member.ts'
import { MAXIMUM_OF_LAYERS } from './layer-limit.ts'

/** What is known about a host apart from any one app. */
export interface ServiceFacts {
  readonly id: NodeId
  readonly name: string
  /** Whether another member has the same name, e.g. after the host was rebuilt. Commands then use the node id. */
  readonly hasNamesake?: boolean | undefined
  /** The host's membership status. Undefined if it is no longer in the member list. */
  readonly status: string | undefined
  readonly permit?: Pick<PermitView, 'token' | 'kind'> | undefined
  readonly isWrittenOff?: boolean
  /** The reason for a drain, if the host reports one. A host that is leaving the fleet does so without a permit. */
  readonly drainReason?: string | null
  /** The layer states from the host's last health report. */
  readonly layers?: readonly LayerStatus[] | undefined
  /** The policy's `reclaimAfter`: how long the voters wait for a lost host. Unset if it does not apply to this ledger. */
  readonly reclaimAfterMs?: number | undefined
}

/** `behind` counts releases. */
export type LastSeen = { readonly agoMs: number; readonly ran: string; readonly behind: number | undefined }

type Cause =
  | { code: 'offline'; status: string; lastSeen: LastSeen }
  | { code: 'down' | 'lost' | 'written-off' | 'drained' | 'rebooting'; host: ServiceFacts }
  | { code: 'too-old-for-ledger' | 'too-old-for-releases'; version: string }
  | { code: 'needs-upgrade'; reason: string }
  | { code: 'stopped' | 'layer-limit' | 'not-reported' | 'not-installed' }
  | { code: 'starting' | 'unhealthy' | 'health-unknown' | 'service-failing' | 'unselected' }
  | { code: 'rollout'; generation: number; phase: string }
  | { code: 'held'; reason: string; remedy: Remedy }
  | { code: 'update-failed'; generation: number; remedy: Remedy }
  | { code: 'too-old-to-converge'; remedy: Remedy }
  | { code: 'blocked'; by: string }
  | { code: 'converging' | 'stuck'; state: LayerStatus['state'] }
  | { code: 'settings-changed'; layer: string }

/**
 * `detail` is a more specific explanation, usually the host's own, and replaces the table's text unless it is empty.
 * `runs` names the image that the host runs instead of its target.
 */
export type HostCause = Readonly<Cause & { detail?: string | undefined; runs?: string }>

type Advice = Pick<Remedy, 'advice'> & Partial<Remedy>

interface Wording<C extends HostCause> {
  /** The API's `state` for a host that is off target for this cause. */
  readonly state?: Standing['state']
  /** The API's `cause` for a host that holds up others. If set, `text` has no subject, so that a name can precede it. */
  readonly blocker?: 'down' | 'written-off' | 'drained' | 'rebooting' | 'unhealthy'
  text(cause: C): string
  remedy?(cause: C): Advice | undefined
  /** A remedy that is suggested only where the host holds up others. */
  unblock?(cause: C): Advice
}

const WORDINGS: { readonly [Code in HostCause['code']]: Wording<HostCause & { code: Code }> } = {
  offline: { text: ({ status, lastSeen }) => `the host ${presenceText(status)}, and ${lastSeenText(lastSeen)}` },
  down: { state: 'down', blocker: 'down', text: ({ host }) => downText(host), unblock: ({ host }) => downAdvice(host) },
  lost: {
    state: 'held',
    blocker: 'down',
    text: ({ host }) => `${presenceText(host.status)} and was written off (declared lost)`,
    unblock: ({ host }) => downAdvice(host),
  },
  'written-off': {
    state: 'held',
    blocker: 'written-off',
    text: () => 'was written off, and gets no updates or traffic',
    remedy: ({ host }) => run('switch the host off; alternatively, to put it back into service', 'node readmit', host),
  },
  drained: {
    state: 'held',
    blocker: 'drained',
    text: ({ host }) => (host.drainReason ? `is drained: ${host.drainReason}` : 'is drained'),
    remedy: ({ host }) =>
      host.permit?.kind === 'drain' ? run('to put it back into service', 'node undrain', host) : undefined,
  },
  rebooting: {
    blocker: 'rebooting',
    text: ({ host }) => `holds permit ${host.permit?.token} for a reboot`,
    unblock: () => ({ advice: "wait for the host's update agent to finish and release the permit" }),
  },
  starting: {
    blocker: 'unhealthy',
    text: () => 'was still starting at its last health report',
    unblock: () => ({ advice: 'if this lasts', command: 'fleetctl status' }),
  },
  unhealthy: {
    blocker: 'unhealthy',
    text: () => 'fails its checks',
    unblock: () => ({ advice: 'repair the host; to see which check fails', command: 'fleetctl status' }),
  },
  'health-unknown': { text: () => 'its health checks are not passing' },
  'service-failing': { text: () => 'one of its services fails its own checks' },
  'too-old-for-ledger': {
    text: ({ version }) => `its fleetd ${version} is too old for the group's ledger; upgrade it`,
  },
  'too-old-for-releases': { text: ({ version }) => `its fleetd ${version} is too old to run releases; upgrade it` },
  'needs-upgrade': { text: ({ reason }) => `the host's fleetd is too old: it ${reason}; upgrade fleetd on that host` },
  stopped: { text: () => 'it is stopped' },
  'layer-limit': {
    text: () => `the host already has ${MAXIMUM_OF_LAYERS}; undeploy or move another app`,
  },
  'not-reported': { text: () => 'it has not reported the app yet; the rollout is under way' },
  'not-installed': {
    state: 'converging',
    text: () => 'it does not have the app',
    remedy: () => ({
      advice:
        'unless it is still downloading, run "fleetctl doctor" to find the cause, such as a missing secret or the setting "releases"',
    }),
  },
  unselected: {
    state: 'unselected',
    text: () => 'the target image was rolled out only to hosts that match a selector, and this host does not match',
  },
  rollout: { state: 'rollout', text: ({ generation, phase }) => `generation ${generation} is ${phase}` },
  held: { state: 'held', text: ({ reason }) => reason, remedy: ({ remedy }) => remedy },
  'update-failed': {
    state: 'held',
    text: ({ generation }) =>
      `the host's update failed in generation ${generation}; repair the host and roll out the target image again`,
    remedy: ({ remedy }) => remedy,
  },
  'too-old-to-converge': {
    state: 'held',
    text: () =>
      "the host's fleetd is too old to catch up automatically; upgrade fleetd, or start a rollout to update the host",
    remedy: ({ remedy }) => remedy,
  },
  blocked: { state: 'stuck', text: ({ by }) => `the host is waiting for a permit: ${by}` },
  stuck: { state: 'stuck', text: ({ state }) => `the host's layer is ${state}` },
  converging: { state: 'converging', text: ({ state }) => `the host's layer is ${state}` },
  'settings-changed': {
    text: ({ layer }) =>
      `its configured run settings differ from those in use; apply them with "fleetctl restart ${layer}"`,
  },
}

export const wordingOf = ({ code }: HostCause): Wording<HostCause> => WORDINGS[code]

export const remedyText = ({ advice, command }: Advice): string => (command ? `${advice}, run: ${command}` : advice)

export function causeText(cause: HostCause): string {
  const { blocker, text } = wordingOf(cause)
  return cause.detail || (blocker === undefined ? text(cause) : `the host ${text(cause)}`)
}

/** Words a cause in full: what the host runs, why, and the remedy. */
export function problemText(cause: HostCause): string {
  const remedy = wordingOf(cause).remedy?.(cause)
  const text = remedy === undefined ? causeText(cause) : `${causeText(cause)} (${remedyText(remedy)})`
  return cause.runs === undefined ? text : `it runs ${cause.runs}: ${text}`
}

function run(advice: string, verb: string, { id, name, hasNamesake }: ServiceFacts, ...flags: string[]): Remedy {
  return { advice, command: ['fleetctl', verb, hasNamesake ? id : name, ...flags].join(' ') }
}

function presenceText(status: string | undefined): string {
  if (status === undefined) return 'is no longer a member'
  if (status === 'alive' || status === 'suspect') return 'does not answer'
  return status === 'left' ? 'has left' : status === 'failed' ? 'is down' : `is ${status}`
}

function lastSeenText({ agoMs, ran, behind }: LastSeen): string {
  const lag = behind === 0 ? 'the newest release' : `${behind} release${behind === 1 ? '' : 's'} behind`
  return `was last seen ${span(agoMs)} ago running ${ran}${behind === undefined ? '' : `, ${lag}`}`
}

const isSwitchingSystem = ({ status, permit, layers = [] }: ServiceFacts): boolean =>
  status === 'failed' &&
  permit !== undefined &&
  layers.some(({ state, wholeHost }) => wholeHost && ['draining', 'starting', 'verifying', 'reverting'].includes(state))

function downText(host: ServiceFacts): string {
  const state = isSwitchingSystem(host) ? 'is rebooting into a different system image' : presenceText(host.status)
  return host.permit === undefined ? state : `${state} and holds permit ${host.permit.token}`
}

function downAdvice(host: ServiceFacts): Advice {
  const { status, permit, reclaimAfterMs } = host
  if (reclaimAfterMs !== undefined && (status === 'failed' || permit !== undefined))
    return { advice: `rollouts continue without this host once it has been gone for ${formatDuration(reclaimAfterMs)}` }
  if (status === 'failed' && permit === undefined)
    return run('bring the host back; alternatively, to let rollouts continue while it is down', 'force-leave', host)
  const advice = isSwitchingSystem(host)
    ? 'wait for the host to finish rebooting or, only if it is permanently gone'
    : 'bring the host back or, only if you are certain that it will stay down'
  return run(advice, 'node write-off', host, '--reason gone')
}
