import { isReachable } from '../../protocol/identity/member-status.ts'
import { span as inWords, plural, size } from '../output/text.ts'
import { type Check, type Facts, type Finding, names } from './types.ts'

/**
 * The clock skew thresholds for a warning and for a problem. A small skew is harmless. A large one shifts expiry times
 * and maintenance windows, and nodes refuse any statement dated more than five minutes ahead (LIMITS.clockSkew).
 */
const CLOCK_SKEW_MS = { warning: 5_000, problem: 60_000 }

/** This node counts as degraded if its failure detector's health score is at least this value. */
const DEGRADED_SCORE = 4

const span = (ms: number): string => inWords(Math.abs(Math.round(ms)))
const aheadOrBehind = (ms: number): string => `${span(ms)} ${ms > 0 ? 'ahead' : 'behind'}`
const severity = (ms: number): Finding['severity'] => (Math.abs(ms) >= CLOCK_SKEW_MS.problem ? 'problem' : 'warning')
const NTP = 'timedatectl set-ntp true'

interface ClockOffset {
  readonly name: string
  /** How far the peer's clock is ahead of this daemon's, less the measurement error. */
  readonly ahead: number
}

const clocks = ({ checkup }: Facts): ClockOffset[] =>
  checkup.peers.flatMap(({ name, clock }) => {
    if (clock === null) return []
    const minSkewMs = Math.max(0, Math.abs(clock.aheadMs) - clock.errorMs)
    return [{ name, ahead: Math.sign(clock.aheadMs) * minSkewMs }]
  })

const CLOCKS: Check = {
  name: 'clock',
  inspect(facts) {
    const { info, checkup } = facts
    const found: Finding[] = []
    const all = clocks(facts)
    const off = all.filter(({ ahead }) => Math.abs(ahead) >= CLOCK_SKEW_MS.warning)
    const sorted = all.map(({ ahead }) => ahead).sort((a, b) => a - b)
    const middle = sorted[Math.floor(sorted.length / 2)] ?? 0
    const ours = all.length > 1 && 2 * off.filter(({ ahead }) => ahead * middle > 0).length > all.length
    if (ours) {
      found.push({
        severity: severity(middle),
        what: `the clock of this host is ${aheadOrBehind(-middle)}, according to ${off.length} of ${plural(all.length, 'member')}`,
        mend: 'Enable NTP on this host.',
        run: NTP,
      })
    } else if (all.length === 1 && off.length === 1) {
      found.push({
        severity: severity(off[0]!.ahead),
        what: `the clocks of this host and of ${off[0]!.name} are ${span(off[0]!.ahead)} apart`,
        mend: 'Enable NTP on both hosts.',
        on: `${info.name} and ${off[0]!.name}`,
        run: NTP,
      })
    } else
      for (const { name, ahead } of off)
        found.push({
          severity: severity(ahead),
          what: `the clock of ${name} is ${aheadOrBehind(ahead)}`,
          mend: 'Enable NTP on that host.',
          on: name,
          run: NTP,
        })
    const drift = (checkup.trusted ?? checkup.at) - checkup.wall
    if (drift < CLOCK_SKEW_MS.warning) return found
    if (checkup.trusted !== undefined)
      found.push({
        severity: severity(drift),
        what: `plans expire ${span(drift)} early on this host: either its clock was set back, or a plan or policy was signed on a machine whose clock was ahead`,
        mend: "Check that this host's clock is right. If it is, the problem clears when other members confirm the time, or when the clock catches up with the latest timestamp that fleetd has seen.",
        run: 'timedatectl status',
      })
    // `trusted` is missing, so the daemon runs fleetd 0.1. In that version, the clock used for signing never moves
    // backwards until the daemon restarts.
    else
      found.push({
        severity: severity(drift),
        what: `the daemon's clock is ${span(drift)} ahead of the host's: the host's clock was set back, and fleetd 0.1 ignores that change until it restarts`,
        mend: 'Restart fleetd.',
        run: 'systemctl restart fleetd',
      })
    return found
  },
  good(facts) {
    const all = clocks(facts)
    if (all.length === 0) return { skipped: 'no other member to compare clocks with' }
    const most = Math.max(...all.map(({ ahead }) => Math.abs(ahead)))
    return `within ${most < 1_000 ? 'a second' : span(most)} of ${plural(all.length, 'other member')}`
  },
}

const DISK: Check = {
  name: 'disk',
  inspect({ checkup: { disk } }) {
    const { free, minFree, used, quota, path } = disk
    const run = 'fleetctl image gc --all'
    if (free < minFree)
      return [
        {
          severity: 'problem',
          what: `the disk of ${path} has ${size(free)} left, below the minimum of ${size(minFree)} (--min-free): images can no longer be fetched`,
          mend: 'Free space on that disk, or remove unused images.',
          run,
        },
      ]
    if (used >= quota)
      return [
        {
          severity: 'problem',
          what: `images use ${size(used)}, which fills the quota (--quota): images can no longer be fetched`,
          mend: 'Remove unused images, unpin some, or raise --quota.',
          run,
        },
      ]
    if (free < 2 * minFree)
      return [
        {
          severity: 'warning',
          what: `the disk of ${path} has ${size(free)} left; fleetd stops fetching images when less than ${size(minFree)} is free`,
          mend: 'Free space on that disk, or remove unused images.',
          run,
        },
      ]
    return []
  },
  good: ({ checkup: { disk } }) =>
    `${size(disk.free)} free, ${size(disk.minFree)} reserved; images use ${size(disk.used)} of ${size(disk.quota)}`,
}

const IMAGES: Check = {
  name: 'images',
  inspect: ({ checkup: { damagedChunks } }) =>
    damagedChunks === 0
      ? []
      : [
          {
            severity: 'problem',
            what: `${plural(damagedChunks, 'stored chunk')} no longer ${damagedChunks === 1 ? 'matches its digest' : 'match their digests'}, and no member has supplied a good copy`,
            mend: 'Check the disk for faults, and find the images that need to be rebuilt.',
            run: 'fleetctl image list',
          },
        ],
  good: () => 'no damaged chunk',
}

const LOAD: Check = {
  name: 'load',
  inspect: ({ checkup: { healthScore } }) =>
    healthScore < DEGRADED_SCORE
      ? []
      : [
          {
            severity: 'warning',
            what: `this daemon is slow, or its probes are being lost (health score ${healthScore} of 8; 0 is best)`,
            mend: "Check this host's load and network; fleetd answers probes late when it has to wait for the CPU.",
            run: 'top -o %CPU',
          },
        ],
  good: () => 'the daemon responds promptly to probes from its peers',
}

const HEALTH: Check = {
  name: 'health',
  inspect({ members, info }) {
    const failing = members.filter(member => member.health === 'failing' && isReachable(member))
    const here = failing.find(({ id }) => id === info.id)
    const others = failing.filter(({ id }) => id !== info.id)
    return [
      ...(here === undefined
        ? []
        : [
            {
              severity: 'problem' as const,
              what: `a health check is failing on this host: ${here.reason}`,
              mend: 'Find out what changed, then roll it back or fix it.',
              run: `fleetctl why ${info.name}`,
            },
          ]),
      ...(others.length === 0
        ? []
        : [
            {
              severity: 'problem' as const,
              what: `health checks are failing on ${names(others.map(({ name }) => name))}${others.length === 1 ? `: ${others[0]!.reason}` : ''}`,
              mend: 'Find out what changed, then roll it back or fix it.',
              run: `fleetctl why ${others[0]!.name}`,
            },
          ]),
    ]
  },
  good: ({ members }) => {
    const passing = members.filter(member => member.health === 'passing' && isReachable(member)).length
    return passing === 0 ? 'no live member has checks' : `checks pass on ${plural(passing, 'member')}`
  },
}

export const HOST: readonly Check[] = [CLOCKS, DISK, IMAGES, LOAD, HEALTH]
