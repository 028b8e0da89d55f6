# Sourced by the scripts of this example and of examples/instance.
PATH=$PATH:/usr/sbin:/sbin

# The disk, in MiB. The file is sparse, so unused room costs nothing.
esp_start=1 esp_size=256 slot_size=1024 data_size=6144
slot_a_start=$((esp_start + esp_size))
slot_b_start=$((slot_a_start + slot_size))
data_start=$((slot_b_start + slot_size))

# Every build has this date, so that two versions differ only where their files do.
epoch=1700000000

fail() {
	echo "${0##*/}: $*" >&2
	exit 1
}

# need PROGRAM:PACKAGE...
need() {
	for pair; do
		command -v "${pair%:*}" >/dev/null || fail "${pair%:*} is missing; install the package ${pair#*:}"
	done
}

is_name() {
	case $1 in '' | -* | *[!a-z0-9-]*) return 1 ;; esac
}

# Sets code and vars to the two files of the UEFI firmware.
find_firmware() {
	code=${OVMF_CODE:-/usr/share/OVMF/OVMF_CODE_4M.fd} vars=${OVMF_VARS:-/usr/share/OVMF/OVMF_VARS_4M.fd}
	[ -f "$code" ] && [ -f "$vars" ] || fail "$code or $vars is missing; install the package ovmf, or set OVMF_CODE and OVMF_VARS"
	code=$(realpath "$code")
}

# put_data DISK FILE NAME: stores FILE as /var/lib/machine/NAME, which only root can read.
put_data() {
	# debugfs exits with 0 whatever happens, so read the file back.
	partition="$1?offset=$((data_start << 20))"
	debugfs -w -R "write /dev/stdin /lib/machine/$3" "$partition" <"$2" >/dev/null 2>&1
	debugfs -R "cat /lib/machine/$3" "$partition" 2>/dev/null | cmp -s - "$2" ||
		fail "cannot write $3 to the data partition of $1; use a disk that no machine has run from"
}
