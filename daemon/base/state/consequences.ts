/** Maps paths in the data directory to a message that explains the effect of losing the file. The first match wins. */
const CONSEQUENCES: readonly (readonly [RegExp, string])[] = [
  [/^(format|accepts-releases|spare\/|state\/voted)/, 'it is rebuilt'],
  [/^state\/epoch/, 'fleetd advances its restart counter to avoid reusing an earlier value'],
  [/^state\/fleet/, 'this node must rejoin the fleet with a new invite'],
  [/^state\/ledger\//, 'this node does not vote in the affected group until the other voters have restored its state'],
  [/^state\/(revocations|documents\/|roll|devices)/, "the file's content will be restored from other members"],
  [
    /^state\/voter-offers/,
    'this node has forgotten which groups it agreed to vote in, so a group might make it a voter even after it leaves the fleet',
  ],
  [
    /^state\/handovers/,
    'while this file is damaged, this node cannot become a new voter; delete the damaged file only if the data directory has format version 1 (see its "format" file); otherwise replace the node',
  ],
  [/^state\/bootstrap/, 'if this node has not reached any member yet, run "fleetctl join" again'],
  [
    /^state\/peers/,
    'saved peer addresses were lost; this node reconnects through --join, mDNS or its invite, or when a member contacts it',
  ],
  [
    /^state\/time/,
    "the saved time used for expiry checks was lost; fleetd recomputes it from the host's clock and the policy timestamps",
  ],
  [/^state\/tags/, 'the tags were reset to those in the configuration; repeat any changes made with "fleetctl tags"'],
  [/^state\/pins/, 'all image pins were lost; restore them with "fleetctl image pin"'],
  [/^state\/consent/, 'any consent to update this host was lost; give it again with "fleetctl node consent"'],
  [
    /^state\/(mark|run)-orders/,
    'this node refuses commands (such as drain, taint and run) that were signed before the daemon started; repeat any that are refused',
  ],
  [/^state\/handlers/, 'event handlers resume with the next user event'],
  [/^state\/drain/, "the host stays drained only if the group's ledger still records it as drained"],
  [/^state\/(reboot|boot|intent\/)/, 'the undrain hooks run, and the host returns to service'],
  [/^state\/local\//, 'this host repeats the newest rollout that was started with --coordination local'],
  [
    /^events\//,
    'user events are fetched again from peers; they can be replayed, but are not delivered as new events, and clients may lose their place in the event stream',
  ],
  [/^(db|packs)\b/, 'images are fetched again from other members when they are needed'],
  [/^secrets\//, 'the secret is fetched again from the group'],
  [/^evidence\//, 'other members may hold a copy of this evidence bundle (saved logs and changed files)'],
  [/^audit\//, 'the audit log entries in this file are lost; see "fleetctl audit verify"'],
  [/^api-/, 'fleetd generates a new API certificate; give clients its fingerprint, which "fleetctl info" shows'],
  [/^layers\/.*\/slots\.json/, "the layer is installed again from its group's target image"],
  [
    /^layers\/.*\/instance\.json/,
    'if a replacement for this host was already launched, terminate the replacement manually',
  ],
  [
    /^layers\/.*\/machine\.json/,
    "fleetd treats the booted system as the host's original installation, and replaces it with the group's target image",
  ],
  [/^layers\/.*\/trial\.json/, 'the reboot count of a system update in progress restarts from zero'],
  [/^layers\/.*\/attempts\.json/, 'a system image that already failed on this host may be booted once more'],
  [
    /^layers\/.*\/step\.json/,
    'if an update or rollback was interrupted, fleetd will not resume it; check which image is running',
  ],
]

export const consequenceOf = (file: string, restored: boolean): string =>
  restored
    ? 'the file was restored from its spare copy'
    : (CONSEQUENCES.find(([pattern]) => pattern.test(file))?.[1] ?? "fleetd continues without the file's content")
