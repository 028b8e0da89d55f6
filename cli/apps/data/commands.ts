import { type Flag, forApp, type Group } from '../../spec.ts'
import { ENV, withEnv } from '../env-flag.ts'

const load = () => import('./index.ts')

const APP: readonly Flag[] = [
  {
    flags: '--group <group>',
    help: "the app's group (default: the group that runs the app, or the group in deploy.yaml)",
  },
  ENV,
]
const NODE: Flag = { flags: '--node <node>', help: 'the host, if several run the app' }
const FROM: Flag = {
  flags: '--from <source>',
  help: 'use the snapshots of another GROUP or GROUP/APP, of the app\'s "offsite" repository, or of any restic repository',
}
const SIGN: Flag = {
  flags: '--sign <file>',
  help: 'save the signed order for other operators to approve, instead of carrying it out',
}

export const DATA: Group = {
  name: 'data',
  summary: "Take, list and restore snapshots of an app's data",
  commands: [
    {
      usage: 'list [app]',
      summary: 'List snapshots with their copies, and how much would be lost now',
      flags: [...APP, NODE, FROM],
      example: `fleetctl data list db
    without an app, shows the newest snapshot of each`,
      load: async () => forApp(withEnv((await load()).list)),
    },
    {
      usage: 'snapshot <app>',
      summary: 'Take a snapshot now, and wait for its copies',
      flags: [...APP, NODE, SIGN],
      example: 'fleetctl data snapshot db',
      load: async () => forApp(withEnv((await load()).snapshot)),
    },
    {
      usage: 'restore <app> [snapshot]',
      summary: 'Take a snapshot of the present data, and replace that with an earlier one',
      flags: [
        ...APP,
        NODE,
        FROM,
        { flags: '--allow-data-loss', help: 'take no snapshot of the present data, if that is too damaged for one' },
        SIGN,
      ],
      example: `fleetctl data restore db 4f2a91c0
  fleetctl data restore db --group staging --from prod
    gives staging the newest snapshot of production`,
      load: async () => forApp(withEnv((await load()).restore)),
    },
    {
      usage: 'export <app> [file]',
      summary: "Write an app's data to a tar on this computer",
      flags: [
        ...APP,
        NODE,
        { flags: '--snapshot <snapshot>', help: 'export this snapshot, or the "latest", instead of the present data' },
        FROM,
        SIGN,
      ],
      example: `fleetctl data export db db.tar
  fleetctl data export db | zstd > db.tar.zst`,
      load: async () => forApp(withEnv((await load()).exportData)),
    },
    {
      usage: 'import <app> [file]',
      summary: "Take a snapshot of the present data, and replace that with a tar's files",
      flags: [...APP, NODE, { flags: '--volume <name>', help: 'replace only this volume' }, SIGN],
      example: `fleetctl data import db db.tar
  tar -C /var/lib/docker/volumes/shop_pgdata/_data -c . | fleetctl data import shop-db --volume pgdata`,
      load: async () => forApp(withEnv((await load()).importData)),
    },
    {
      usage: 'verify <app>',
      summary: "Have each host read its copy of an app's snapshots, and replace damaged files",
      flags: APP,
      example: `fleetctl data verify db
    exits with 1 if a copy is still damaged`,
      load: async () => forApp(withEnv((await load()).verify)),
    },
    {
      usage: 'delete <app> [snapshot]',
      summary: 'Delete a snapshot and its copies on other hosts',
      flags: [
        ...APP,
        { flags: '--all', help: "delete all of the app's snapshots; an offsite repository keeps its copies" },
        { flags: '--node <node>', help: 'with --all, only those that this host took' },
        { flags: '--allow-data-loss', help: 'also delete the last snapshot that a host took' },
        SIGN,
      ],
      example: `fleetctl data delete db 4f2a91c0
  fleetctl data delete db --all --node old-1 --allow-data-loss`,
      load: async () => forApp(withEnv((await load()).deleteSnapshots)),
    },
    {
      usage: 'approve <order> [file]',
      summary: 'Sign an order saved with --sign, and carry it out if enough operators have',
      example: `fleetctl data approve restore.order
    for an export or an import, name the tar too`,
      load: async () => (await load()).approve,
    },
  ],
}
