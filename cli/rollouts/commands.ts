import { storedAppName } from '../../protocol/input/names.ts'
import {
  collect,
  coordination,
  countOrShare,
  duration,
  pair,
  positive,
  reason,
  strategy,
  waves,
} from '../input/values.ts'
import { type Flag, flagsUnder, type Group, type Spec } from '../spec.ts'
import { ledgerShow, rolloutExplain, rolloutHistory, rolloutList, rolloutStatus } from './status.ts'

const GROUP_FLAG: Flag = { flags: '--group <group>', help: "the group (default: this daemon's)" }
const APP_FLAG: Flag = {
  flags: '--app <app>',
  help: "the app or layer (default: the one in the group's newest rollout)",
  parse: storedAppName,
}
const REASON: Flag = {
  flags: '--reason <text>',
  help: 'a note to store with the rollout and show in its status',
  parse: reason,
}

const SIGN_ORDER: Flag = {
  flags: '--sign <file>',
  help: 'save the signed request to this file instead of sending it; you can submit the file on the web page',
}

const order = (verb: 'pause' | 'resume' | 'promote' | 'abort', summary: string, more: string): Spec => ({
  usage: verb,
  summary,
  flags: [GROUP_FLAG, APP_FLAG, REASON, SIGN_ORDER],
  example: `fleetctl rollout ${verb} --group web\n    ${more}`,
  load: async () => (await import('./index.ts')).orders(verb),
})

export const ROLLOUT: Group = {
  name: 'rollout',
  summary: 'Roll out an image to a group, a few hosts at a time',
  commands: [
    {
      usage: 'start',
      summary: 'Sign a plan, submit it and follow the rollout until it ends',
      flags: [
        { flags: '--layer <layer>', help: "the layer to replace, as named in the hosts' configuration" },
        { flags: '--image <image>', help: 'name:version, a digest or a digest prefix' },
        GROUP_FLAG,
        { flags: '--select <key=regexp>', help: 'only hosts with this tag (repeatable)', parse: pair },
        { flags: '--file <plan.yaml>', help: 'read these settings from a file; flags take precedence' },
        { flags: '--dry-run', help: 'show what would happen, and change nothing' },
        ...flagsUnder('Order and pace', [
          {
            flags: '--strategy <strategy>',
            help: 'rolling (default), canary, waves, surge (start new hosts before removing old ones) or at-once (all down together)',
            parse: strategy,
          },
          {
            flags: '--coordination <group|local>',
            help: 'with "local", each host upgrades as soon as it has the plan, no matter how many hosts are down (default: group)',
            parse: coordination,
          },
          {
            flags: '--max-unavailable <n|p%>',
            help: 'number or percentage of hosts that may be down at once (default: 1; capped by the policy)',
            parse: countOrShare,
          },
          {
            flags: '--max-per-zone <n>',
            help: 'maximum number of hosts in one zone that may be down at once',
            parse: positive,
          },
          {
            flags: '--canary <n>',
            help: 'number of hosts to upgrade first when using --strategy canary (default: 1)',
            parse: positive,
          },
          {
            flags: '--waves <n|p%,...>',
            help: 'cumulative number or percentage of hosts per wave, for --strategy waves (default: 1%,10%,50%,100%)',
            parse: waves,
          },
          { flags: '--order-by <tag>', help: 'order hosts by the value of this tag, lowest first' },
          {
            flags: '--window <cron/duration/zone>',
            help: 'only upgrade hosts in this maintenance window (repeatable): "0 2 * * SAT/3h/Europe/Berlin"',
            parse: collect,
          },
        ]),
        ...flagsUnder('Health and failure', [
          { flags: '--min-healthy <time>', help: 'how long a host must stay healthy (default: 30s)', parse: duration },
          {
            flags: '--deadline <time>',
            help: 'time limit for each host to become healthy and stay so for --min-healthy (default: 5m, or twice --min-healthy if that is longer)',
            parse: duration,
          },
          {
            flags: '--soak <time>',
            help: 'how long the canaries or each wave must stay healthy before the rollout continues (default: 5m with waves, otherwise 0s)',
            parse: duration,
          },
          {
            flags: '--analysis <time>',
            help: 'how long all hosts must stay healthy after the last upgrade (default: 0s)',
            parse: duration,
          },
          {
            flags: '--max-failed <n>',
            help: 'roll back once this many hosts have failed (default: 3 for the rolling strategy, capped at half the hosts; 1 for other strategies)',
            parse: positive,
          },
          {
            flags: '--progress-deadline <time>',
            help: 'pause the rollout if it makes no progress for this long plus --deadline (default: 10m)',
            parse: duration,
          },
          { flags: '--force', help: 'roll out an image even if it failed before' },
        ]),
        ...flagsUnder('Signing and starting', [
          REASON,
          {
            flags: '--expires <time>',
            help: 'how long the plan is valid after it is signed (default: 7d)',
            parse: duration,
          },
          {
            flags: '--sign <file>',
            help: 'save the signed plan for other operators to approve, instead of starting it',
          },
          { flags: '--detach', help: 'start the rollout and return without waiting for it' },
          { flags: '--no-copy', help: 'start without waiting for the image to be copied to a second member' },
        ]),
      ],
      example: `fleetctl rollout start --layer app --image shop:v2 --group web --strategy canary
    exits with 0 when it is done, 3 when it was rolled back, 4 when it is paused`,
      load: async () => (await import('./index.ts')).rolloutStart,
    },
    {
      usage: 'approve <file>',
      summary: 'Sign a plan that another operator saved with start --sign',
      flags: [
        { flags: '--dry-run', help: 'show the plan without signing it' },
        { flags: '--detach', help: 'start the rollout and return without waiting for it' },
        { flags: '--no-copy', help: 'start without waiting for the image to be copied to a second member' },
      ],
      example: `fleetctl rollout approve plan.signed --key ./second.key
    the last required signature starts the rollout; until then, pass the file to the next operator`,
      load: async () => (await import('./index.ts')).approve,
    },
    {
      usage: 'status',
      summary: "Show the progress of a group's rollout",
      flags: [GROUP_FLAG, APP_FLAG, { flags: '--watch', help: 'follow the rollout until it ends' }],
      example: 'fleetctl rollout status --group web --watch',
      load: async () => rolloutStatus,
    },
    {
      usage: 'list',
      summary: 'List the newest rollout of every group, and all that are in progress',
      example: 'fleetctl rollout list',
      load: async () => rolloutList,
    },
    {
      usage: 'history',
      summary: "List a group's rollouts, newest first",
      flags: [GROUP_FLAG, { ...APP_FLAG, help: 'only this app or layer' }],
      example: 'fleetctl rollout history --group web',
      load: async () => rolloutHistory,
    },
    order('pause', 'Pause a rollout', 'upgrades in progress finish; no new ones start until the rollout is resumed'),
    order('resume', 'Resume a paused rollout', 'the rollout continues where it left off'),
    order(
      'promote',
      'Advance a rollout past its canaries, current wave or soak time',
      'the next wave, or all remaining hosts, may start now, within the disruption budget',
    ),
    order(
      'abort',
      'Stop a rollout without rolling back',
      'upgraded hosts stay on the new image, and a new rollout can start',
    ),
    {
      usage: 'undo',
      summary: 'Roll a group back to its previous image',
      flags: [
        GROUP_FLAG,
        APP_FLAG,
        {
          flags: '--to <generation>',
          help: 'roll back to the image of this generation; see "rollout history" (default: the previous image)',
          parse: positive,
        },
        REASON,
        { flags: '--detach', help: 'return without waiting for the rollout to end (only with --to)' },
        {
          flags: '--force',
          help: 'roll back even if that undoes an image marked irreversible, or restores one that failed in this group',
        },
        {
          flags: '--export <file>',
          help: 'with local coordination, also write the image and a plan to a bundle file that offline devices can import',
        },
        SIGN_ORDER,
      ],
      example: `fleetctl rollout undo --group web
    rolls back every upgraded host within the budget, without canaries or maintenance windows`,
      load: async () => (await import('./index.ts')).undo,
    },
    {
      usage: 'explain <node>',
      summary: 'Explain what a host is doing or waiting for in a rollout',
      flags: [{ flags: '--group <group>', help: "the group (default: the host's own)" }],
      example: 'fleetctl rollout explain gamma',
      load: async () => rolloutExplain,
    },
  ],
}

export const LEDGER: Group = {
  name: 'ledger',
  summary: "Inspect or recover a group's shared rollout state",
  commands: [
    {
      usage: 'show [group]',
      summary: "Show a group's voters, epoch and permits, read from a quorum",
      example: 'fleetctl ledger show web',
      load: async () => ledgerShow,
    },
    {
      usage: 'recover [group]',
      summary: 'Recover a ledger that has permanently lost a majority of its voters',
      flags: [
        {
          flags: '--lost <node>',
          help: 'a voter that will never come back; name every unreachable voter (repeatable)',
          parse: collect,
        },
        { flags: '--reason <text>', help: 'the reason for the recovery', parse: reason, required: true },
        { flags: '--dry-run', help: 'show what would be signed, and change nothing' },
      ],
      example: `fleetctl ledger recover web --lost beta --lost gamma --reason "the rack burnt"
    without --lost, lists the unreachable voters; after recovery each host counts as down until it confirms that it is in service`,
      load: async () => (await import('./index.ts')).ledgerRecover,
    },
  ],
}
