// Describes the `data` section of deploy.yaml.
import { settings } from '../../../protocol/index.ts'
import type { Notes } from './types.ts'

const perPeriod = (periods: string): string => `The newest snapshot of each of this many ${periods}, in UTC.`

export const DATA: Notes = {
  snapshots: {
    text: 'When snapshots are taken, and which are kept. One is also taken before each new release.',
    shorthand: { kind: 'constant', value: true },
    keys: {
      every: 'The time between two snapshots, and so the most that a lost host loses.',
      keep: {
        text: 'Which snapshots stay. So do those of the last 7 days that no schedule took, and those before the last 5 releases.',
        default: '24 hourly, 7 daily and 4 weekly',
        keys: {
          last: 'This many of the newest.',
          hourly: perPeriod('hours'),
          daily: perPeriod('days'),
          weekly: perPeriod('weeks'),
          monthly: perPeriod('months'),
          yearly: perPeriod('years'),
        },
      },
      maxPause: 'How long the app may be paused. After that it goes on, and the snapshot fails.',
    },
  },
  copies: {
    text: 'How many other hosts of the group hold the snapshots. Hosts in other zones come first.',
    default: `${settings.DEFAULT_COPIES}, or as many as the group has`,
  },
  offsite: {
    text: 'A restic repository that gets a copy of each snapshot. A string sets `repository`.',
    shorthand: { kind: 'text', pattern: undefined, max: undefined },
    keys: {
      repository:
        "restic's address, such as `s3:https://s3.example.com/shop`. A path, `sftp:` and `rclone:` need `root` in the host's `releaseUsers`.",
      secrets: {
        text: "Maps restic's variables for credentials to the names of secrets. The app does not get them.",
        default: "`RESTIC_PASSWORD` and the store's usual two, such as `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`",
      },
    },
  },
  dump: 'A command line whose output is stored in place of the files, with no pause. It runs beside the program.',
  load: 'A command line that reads the output of `dump` from standard input, while the program runs.',
}
