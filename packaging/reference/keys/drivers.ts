// Describes the drivers of a layer in fleetd.yaml, and their keys.
import { CONTAINER_OPTIONS, CONTAINER_RESOURCES } from './options.ts'
import { CONTAINER, CONTAINER_COMMAND, LAYER, PROGRAM, PROGRAM_COMMAND } from './run.ts'
import type { Note, Notes } from './types.ts'

const driver = (text: string, keys: Notes): Note => ({
  text,
  keys: { driver: 'How an image of this layer is activated.', ...LAYER, ...keys },
})

/** Describes a driver step, which is either a command line or a section with `run` and `timeout`. */
const step = (text: string): Note => ({
  text,
  keys: { run: 'The shell command.', timeout: 'How long the command may take.' },
})

const SERVICE: Notes = {
  unit: 'The systemd unit, such as `shop.service`. Its `ExecStart=` must go through `link`.',
  scope: 'The systemd manager that has the unit.',
  link: {
    text: 'The absolute path of a symbolic link, which fleetd points at the current slot.',
    default: '`DATA_DIR/layers/NAME/current`',
  },
  timeout: 'How long systemd may take to start or stop the unit.',
}

const EXEC: Notes = {
  prepare: step('Runs in the new slot while the host is still in service, so it may be slow.'),
  switch: step(
    'Activates the new slot, under a permit and after the drain. It must be idempotent: if it reboots the host, it runs again and must then exit with 0.',
  ),
  undo: {
    ...step(
      'Activates the previous slot in a rollback. To leave a failed first image, it runs with an empty `FLEET_IMAGE` and must restore what the host was installed with.',
    ),
    default: '`switch`, and a first image stays',
  },
  health: step('A check that runs in the current slot every second, and passes on exit 0.'),
  booted: step(
    'Prints the digest of the image that has booted, or nothing for the installed system. It runs at each start of fleetd, to detect a fallback.',
  ),
  wholeHost: {
    text: 'Whether `switch` takes the whole host down, and so counts against the budget of every app on it.',
    default: '`true`',
  },
}

const MACHINE: Notes = {
  slots: 'The two root partitions, each as `PARTLABEL=NAME`, `PARTUUID=ID` or the path of a device.',
  boot: {
    text: 'The boot loader, or commands that control another one.',
    keys: {
      booted: step('Prints the slot that has booted: `a` or `b`.'),
      try: step('Makes the next boot, and only that one, use `FLEET_SLOT`.'),
      tried: step(
        'Prints `yes` if the boot loader has started `FLEET_SLOT` since `try`, and otherwise `no`. Without it, a system that fails before fleetd starts is rolled back, but not denied.',
      ),
      commit: step('Makes every boot use `FLEET_SLOT`, which is on trial.'),
      back: step('Makes every boot use `FLEET_SLOT`, and none the other slot.'),
    },
  },
  bootPartition: {
    text: "Where the partition with systemd-boot's entries is mounted.",
    default: '`/efi`, `/boot/efi` or `/boot`',
  },
  reboot: step('Reboots the host.'),
  patience:
    "How long after the plan's `deadline` a system that is still on trial resets the machine, which then boots the old one.",
}

const AGENT: Notes = {
  program: 'The path of fleetd in the slot.',
  patience: "How long after the plan's `deadline` the launcher replaces a new fleetd that hangs with the previous one.",
}

const INSTANCE: Notes = {
  launch: step(
    'Creates the host `FLEET_HOST` from the new slot, with an invite and `--replaces "$FLEET_REPLACES"` for its fleetd. It must create only one host, however often it runs.',
  ),
  terminate: step('Destroys the host `FLEET_HOST`. It must exit with 0 if that host is gone already.'),
  image:
    'For a host that fleetd did not launch: the digest of the image that it was made from. Without it, the next plan replaces the host whatever it runs.',
}

export const DRIVERS: Notes = {
  process: driver('fleetd runs a program, and restarts it when it exits.', {
    command: PROGRAM_COMMAND,
    user: {
      text: '`USER` or `USER:GROUP` to run as under a root daemon, as names or numbers.',
      default: "the daemon's user",
    },
    ...PROGRAM,
  }),
  container: driver(
    "fleetd runs a container image with the host's podman or Docker. It may mount any path of the host.",
    {
      command: { text: CONTAINER_COMMAND, default: "the image's" },
      user: { text: '`USER` or `USER:GROUP` inside the container, as names or numbers.', default: "the image's" },
      ...PROGRAM,
      ...CONTAINER,
      ...CONTAINER_OPTIONS,
      resources: CONTAINER_RESOURCES,
    },
  ),
  service: driver('systemd runs the program. fleetd points a link at the new slot and restarts the unit.', SERVICE),
  exec: driver(
    'Your commands install the image. Exit 0 is success, 75 means "busy, retry later", and any other code is a failure.',
    EXEC,
  ),
  machine: driver(
    'The layer is the operating system, in one of two root partitions. The host can have no other `machine`, `agent` or `instance` layer.',
    MACHINE,
  ),
  agent: driver(
    'The layer is fleetd itself, which `fleetctl upgrade` replaces. Configure it only to change a default.',
    AGENT,
  ),
  instance: driver(
    'The host launches a successor from the new image, and then terminates itself. A `stateful` host refuses this driver.',
    INSTANCE,
  ),
}
