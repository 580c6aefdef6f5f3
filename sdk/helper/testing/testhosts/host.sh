# Turns new mount and UTS namespaces into a host. Arguments: its name, then the directories that must stay visible.
mount -n --make-rprivate /
echo "$1" >/proc/sys/kernel/hostname
shift

# The new /tmp is assembled elsewhere, while the old one is still visible.
mount -n -t tmpfs tmp /dev/shm
for directory; do
  case $directory in /tmp/*)
    mkdir -p "/dev/shm/${directory#/tmp/}"
    mount -n --rbind "$directory" "/dev/shm/${directory#/tmp/}" ;;
  esac
done
mount -n --move /dev/shm /tmp
mount -n -t tmpfs shm /dev/shm
mkdir -p -m 700 "$HOME"

# Workers with the same boot ID exchange data through files and shared memory.
cat /proc/sys/kernel/random/uuid >/tmp/boot_id
mount -n --bind /tmp/boot_id /proc/sys/kernel/random/boot_id
