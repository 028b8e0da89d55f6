import { lineCount, sinceTime } from '../apps/logs/values.ts'
import { forApp, type Spec } from '../spec.ts'

export const LOGS: readonly Spec[] = [
  {
    usage: 'logs <app>',
    summary: "Show an app's output from all hosts, merged by time",
    flags: [
      { flags: '--group <group>', help: 'the group, if the app runs in several' },
      { flags: '--node <node>', help: 'only this host, by name or id' },
      { flags: '-f, --follow', help: 'keep printing new lines' },
      { flags: '--since <time>', help: 'only lines since then: 10m, 1h30m or 2025-01-31T09:00:00Z', parse: sinceTime },
      { flags: '-n, --tail <lines>', help: 'only the last lines of each host (default: all)', parse: lineCount },
      { flags: '-t, --timestamps', help: 'show when each line was written' },
    ],
    example: 'fleetctl logs shop --follow --tail 20',
    load: async () => forApp((await import('../apps/logs/logs.ts')).run),
  },
]
