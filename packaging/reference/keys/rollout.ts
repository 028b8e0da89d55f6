// Describes the `rollout` section of deploy.yaml.
import { withAppDefaults } from '../../../cli/apps/deploy/roll-out.ts'
import { coordination, strategy } from '../../../cli/input/values.ts'
import { NO_GATES } from '../../../protocol/index.ts'
import { formatDuration } from '../../../protocol/input/duration.ts'
import { code } from '../markdown.ts'
import type { Notes } from './types.ts'

const PACE = withAppDefaults({})
const time = (ms: number): string => code(formatDuration(ms))

export const ROLLOUT: Notes = {
  select: {
    text: 'RE2 patterns for tags that a host must have to take this release, also if it joins later. Other hosts keep what they run. It cannot be used with `placement`.',
    default: 'every host',
  },
  strategy: {
    text: '`rolling` replaces `maxUnavailable` hosts at a time. `canary` tries a few hosts first, and `waves` goes in growing stages. `at-once` replaces all hosts together, if the policy allows it. `surge` launches new hosts first, and is only for layers with the `instance` driver.',
    choices: strategy.choices,
    default: '`rolling`, unless `canary` or `waves` is set',
  },
  order: {
    text: 'With `start-first`, a host starts the new release beside the old one, and moves the traffic once it is healthy. The old one stops after `minHealthy`. Services and checks must use `${FLEET_PORT}`, unless the app is on the private network. Both instances share `FLEET_DATA`. Restarts and rollbacks follow the order of the release that they start.',
    default:
      '`start-first` for an app with `domains` and no data, if it can run twice on a host; otherwise `stop-first`',
  },
  coordination: {
    text: "With `group`, each host asks the group's voters for its turn. With `local`, it updates as soon as it has the plan, with no budget, canaries or waves. `local` is only for intermittent hosts or a host that is alone in its group, and cannot be used with `placement`, `preDeploy` or `jobs`.",
    choices: coordination.choices,
    default: '`group`; with `--export`, `local` for intermittent hosts that share no budget',
  },
  expires: {
    text: 'After this long, an unfinished rollout goes no further. It can still be rolled back.',
    default: '`7d`, or `90d` if all hosts are intermittent',
  },
  maxUnavailable: {
    text: "How many of the app's hosts may be down at once: a number, or a share such as `25%`, rounded down to at least 1. The policy may lower it. Only `at-once` may take a whole group down.",
    default: '`1`',
  },
  canary: {
    text: 'How many hosts go first with the `canary` strategy. One failed canary rolls the release back.',
    default: '`1`',
  },
  waves: {
    text: 'How many hosts in all have been replaced by the end of each wave, as numbers or shares. The remaining hosts are the last wave.',
    default: '`[1%, 10%, 50%, 100%]`',
  },
  soak: {
    text: 'How long the canaries or a wave must stay healthy before the next hosts go. Only for those two strategies.',
    default: '`5m` for waves, `0` for canaries',
  },
  analysis: { text: 'How long all hosts must stay healthy before the rollout is done.', default: '`0`' },
  maxPerZone: { text: 'How many hosts of one zone may be down at once.', default: 'no limit' },
  orderBy: {
    text: 'A tag by whose value the hosts take turns, lowest first. Hosts that fail their checks still go first, and drained hosts last.',
    default: 'a new order for each rollout, alternating between zones',
  },
  window: {
    text: 'Maintenance windows as `CRON/DURATION/ZONE`, such as `"0 2 * * SAT/3h/Europe/Berlin"`. Hosts take the release only inside one. Going back after a failure does not wait.',
    default: 'any time',
  },
  minHealthy: {
    text: 'How long a host must pass its checks before its turn is over. It must be shorter than `deadline`.',
    default: `${time(PACE.minHealthy!)}, or half of \`deadline\` if that is less`,
  },
  deadline: {
    text: 'How long a host may take to start and stay healthy for `minHealthy`, before it fails and goes back. A program that keeps exiting fails sooner: after five exits and 10s, or a twelfth of the deadline if that is more.',
    default: `${time(PACE.deadline!)}, or twice \`minHealthy\` if that is more`,
  },
  progressDeadline: {
    text: 'The rollout pauses after this long without progress, not counting `deadline` and closed windows. It continues by itself once a host can take its turn.',
    default: `${time(NO_GATES.progressDeadline)}; no limit in a protected group`,
  },
  maxFailed: {
    text: 'How many failed hosts roll the release back, including replaced hosts that turn unhealthy during the rollout.',
    default: code(String(PACE.maxFailed)),
  },
  reason: 'A note for the history and the audit log.',
  force: {
    text: "Deploy a release that has failed in the group before, and ignore the old release's failing `ready` and `drain` hooks.",
    default: '`false`',
  },
}
