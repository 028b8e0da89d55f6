import { readdir, readFile, realpath, stat } from 'node:fs/promises'
import { basename } from 'node:path'
import { FleetError } from '../../../../protocol/index.ts'

const BLOCK_DEVICES = '/sys/class/block'
const SECTOR_BYTES = 512
const BY_UDEV: Readonly<Record<string, string>> = { PARTUUID: 'by-partuuid', UUID: 'by-uuid', LABEL: 'by-label' }

/** Resolves a partition name in `root=` syntax to a device or file. Throws `bad-input` unless exactly one matches. */
export async function deviceOf(name: string): Promise<string> {
  const [, key = '', value = ''] = /^([A-Z]+)=(.*)$/.exec(name) ?? []
  const paths =
    key === 'PARTLABEL'
      ? await withLabel(value)
      : [key in BY_UDEV ? `/dev/disk/${BY_UDEV[key]}/${key === 'PARTUUID' ? value.toLowerCase() : value}` : name]
  if (paths.length > 1)
    throw new FleetError(
      'bad-input',
      `${name} matches several partitions (${paths.join(' and ')}); use PARTUUID= to tell them apart`,
    )
  const device = paths[0] && (await realpath(paths[0]).catch(() => undefined))
  if (device) return device
  throw new FleetError(
    'bad-input',
    `this host has no partition ${name}; check the "slots" setting against the output of: lsblk -o +PARTLABEL,PARTUUID`,
  )
}

/** Lists all partitions that have the given label. Reads sysfs, because udev links to only one partition per label. */
async function withLabel(label: string): Promise<string[]> {
  const found: string[] = []
  for (const name of await readdir(BLOCK_DEVICES).catch(() => [])) {
    const properties = await readFile(`${BLOCK_DEVICES}/${name}/uevent`, 'utf8').catch(() => '')
    if (properties.split('\n').includes(`PARTNAME=${label}`)) found.push(`/dev/${name}`)
  }
  return found
}

export async function sizeOf(device: string): Promise<number> {
  const info = await stat(device)
  if (!info.isBlockDevice()) return info.size
  return Number(await readFile(`${BLOCK_DEVICES}/${basename(device)}/size`, 'utf8')) * SECTOR_BYTES
}

export async function isMountedAsRoot(device: string): Promise<boolean> {
  const [info, root] = await Promise.all([stat(device), stat('/')])
  return info.isBlockDevice() && info.rdev === root.dev
}
