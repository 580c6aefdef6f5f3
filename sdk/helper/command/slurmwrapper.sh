# Stands in for each of Slurm's commands in a task of gdask submit. The task has a job ID that Slurm does not know,
# and runs in its worker's job. Requests about the task itself go to the worker, and the others go to Slurm with the
# ID of the worker's job.
#
# Bash imports the caller's options if SHELLOPTS is exported, so this script changes none, and works under set -eu.
# Its variables have a prefix, since an assignment to one that the task has exported would reach the task's steps.
gdask_name=${0##*/}
gdask_own=${SLURM_GDASK_TASK_JOB-}
gdask_real=${SLURM_GDASK_WORKER_JOB-}
gdask_real_name=${SLURM_GDASK_WORKER_NAME-} # the same, unless the job is part of an array

gdask_program=
gdask_dirs=${PATH-}:
while [ -n "$gdask_dirs" ] && [ -z "$gdask_program" ]; do
	gdask_dir=${gdask_dirs%%:*}
	gdask_dirs=${gdask_dirs#*:}
	if [ -x "$gdask_dir/$gdask_name" ] && [ ! -e "$gdask_dir/gdask-task-prolog" ]; then
		gdask_program=$gdask_dir/$gdask_name
	fi
done

gdask_run() {
	if [ -z "$gdask_program" ]; then
		echo "$gdask_name: command not found" >&2
		exit 127
	fi
	exec "$gdask_program" "$@"
}

gdask_request() {
	(umask 077 && echo "$*" >>"$SLURM_GDASK_REQUESTS") || exit 1
}

gdask_is_own() {
	case $SLURM_GDASK_TASK_IDS in *",$1,"*) return 0 ;; esac
	return 1
}

# Replaces the task's IDs in gdask_word with its argument.
gdask_translate_ids() {
	[ -n "$gdask_own" ] && [ -n "$gdask_real" ] || return 0
	gdask_element=${SLURM_ARRAY_JOB_ID-}_${SLURM_ARRAY_TASK_ID-}
	[ "$gdask_element" != _ ] || gdask_element=$gdask_own

	case $gdask_word in
	*"$gdask_own"* | *"$gdask_element"*)
		gdask_word=$(printf '%s\n' "$gdask_word" | sed -E "s/(^|[^0-9])($gdask_element|$gdask_own)([^0-9_]|\$)/\\1$1\\3/g")
		;;
	esac
}

# Fills in the parts of a file name pattern in gdask_word that Slurm would take from the worker's job.
gdask_translate_pattern() {
	[ -n "$gdask_own" ] && [ -n "$gdask_real" ] || return 0
	gdask_rest=$gdask_word
	gdask_word=

	while [ "$gdask_rest" != "${gdask_rest#*%}" ]; do
		gdask_word=$gdask_word${gdask_rest%%%*}
		gdask_rest=${gdask_rest#*%}
		gdask_width=${gdask_rest%%[!0-9]*}
		gdask_rest=${gdask_rest#"$gdask_width"}
		gdask_letter=${gdask_rest%"${gdask_rest#?}"}
		gdask_rest=${gdask_rest#?}

		case $gdask_letter in
		j) gdask_word=$gdask_word$gdask_own ;;
		J) gdask_word=$gdask_word$gdask_own.%s ;;
		A) gdask_word=$gdask_word${SLURM_ARRAY_JOB_ID:-$gdask_own} ;;
		a) gdask_word=$gdask_word$(printf "%0${gdask_width:-1}d" "${SLURM_ARRAY_TASK_ID:-4294967294}") ;;
		*) gdask_word=$gdask_word%$gdask_width$gdask_letter ;;
		esac
	done
	gdask_word=$gdask_word$gdask_rest
}

# Reads a job script, and sets gdask_word to the option that translates its dependencies, or to nothing.
gdask_translate_header() {
	gdask_word=$(sed -n 's/^#SBATCH.*[ ="'\'']\(after[a-z]*:[^ "'\'']*\).*/--dependency=\1/p' | tail -n 1)
	gdask_header=$gdask_word
	gdask_translate_ids "$gdask_real_name"
	[ "$gdask_word" != "$gdask_header" ] || gdask_word=
}

gdask_scontrol() {
	gdask_words=
	for gdask_word; do
		case $gdask_word in -*) ;; *) gdask_words=$gdask_words$gdask_word, ;; esac
	done
	gdask_id=${gdask_words%,}
	case $gdask_id in *[,=]*) gdask_id=${gdask_id##*[,=]} ;; *) gdask_id= ;; esac
	gdask_is_own "$gdask_id" || return 0

	case $gdask_words in
	requeue,*)
		gdask_request requeue
		exit 0
		;;
	requeuehold,*)
		echo "gdask cannot hold a task; use gdask retry to continue it" >&2
		kill -KILL 0
		;;
	show,job*)
		gdask_filter=${SLURM_GDASK_JOB_FIELDS-}
		;;
	esac
}

gdask_scancel() {
	gdask_signal=KILL gdask_target=steps gdask_found= gdask_others= gdask_previous=
	for gdask_word; do
		shift
		case $gdask_previous:$gdask_word in
		-s:* | --signal:*) gdask_signal=$gdask_word ;;
		*:--signal=*) gdask_signal=${gdask_word#*=} ;;
		*:-s?*) gdask_signal=${gdask_word#-s} ;;
		*:-t* | *:--state*) return 0 ;; # it means the other tasks of an array
		*:-b | *:--batch) gdask_target=script ;;
		*:-f | *:--full) gdask_target=all ;;
		*:[0-9]*)
			if gdask_is_own "$gdask_word"; then
				gdask_found=1
				continue
			fi
			gdask_others=1
			;;
		esac
		gdask_previous=$gdask_word
		set -- "$@" "$gdask_word"
	done
	[ -n "$gdask_found" ] || return 0

	[ -z "$gdask_others" ] || "$gdask_program" "$@" || :
	gdask_request signal "$gdask_signal" "$gdask_target"
	sleep 1 # the script must not continue before the worker has read the request
	exit 0
}

# A job that the task has submitted inherits the variables, but has an ID of its own.
[ -n "${SLURM_GDASK_REQUESTS-}" ] || gdask_run "$@"
[ "${SLURM_JOB_ID-}" = "$gdask_real" ] || gdask_is_own "${SLURM_JOB_ID-}" || gdask_run "$@"

gdask_filter= # for sed, to make the output describe the task
gdask_takes_command=
case $gdask_name in
scontrol) gdask_scontrol "$@" ;;
scancel) [ -z "$gdask_own" ] || gdask_scancel "$@" ;;
squeue | sacct | sstat) [ -z "$gdask_own" ] || [ -z "$gdask_real" ] || gdask_filter="s/^( *)($gdask_real_name|$gdask_real)([ .|,]|\$)/\\1$gdask_own\\3/" ;;
srun | sbatch | salloc | sbcast | sgather) gdask_takes_command=1 ;;
esac

# In a command or a path, the task's ID is just a name. So only options are translated, up to the first program or file.
gdask_previous=
gdask_command=
gdask_reads_input=1
for gdask_word; do
	shift
	if [ -z "$gdask_takes_command" ]; then
		gdask_translate_ids "$gdask_real_name"
	elif [ -z "$gdask_command" ]; then
		case $gdask_previous:$gdask_word in
		-d:* | --dep*:after* | *:-d?* | *:--dep*=*) gdask_translate_ids "$gdask_real_name" ;;
		-j:* | --jobid:* | *:-j?* | *:--jobid=*) gdask_translate_ids "$gdask_real" ;;
		-[oei]:* | --output:* | --error:* | --input:* | *:-[oei]?* | *:--output=* | *:--error=* | *:--input=*)
			[ "$gdask_name" != srun ] || gdask_translate_pattern
			;;
		--task-prolog:* | *:--task-prolog=*)
			case ${SLURM_TASK_PROLOG-} in */gdask-task-prolog)
				export SLURM_GDASK_NEXT_PROLOG="${gdask_word#--task-prolog=}"
				gdask_word=${gdask_word%"$SLURM_GDASK_NEXT_PROLOG"}$SLURM_TASK_PROLOG
				;;
			esac
			;;
		*:--wrap* | *:--help | *:--usage | *:--version | *:-[hV]) gdask_reads_input= ;;
		*:-* | -[ACDJpqw]:* | --job-name:* | --partition:* | --account:* | --qos:* | --constraint:* | --comment:* | --wrap:*) ;;
		*) if [ -f "$gdask_word" ] || command -v "$gdask_word" >/dev/null; then gdask_command=$gdask_word; fi ;;
		esac
	fi
	gdask_previous=$gdask_word
	set -- "$@" "$gdask_word"
done

# The task may have written its ID into the script that it submits. An option takes precedence over that.
if [ "$gdask_name" = sbatch ] && [ -n "$gdask_own" ]; then
	gdask_word=
	if [ -f "$gdask_command" ]; then
		gdask_translate_header <"$gdask_command"
	elif [ -z "$gdask_command" ] && [ -n "$gdask_reads_input" ]; then
		gdask_script=$(cat)
		gdask_translate_header <<-END
			$gdask_script
		END
		exec <<-END
			$gdask_script
		END
	fi
	set -- ${gdask_word:+"$gdask_word"} "$@"
fi

if [ -n "$gdask_own" ] && [ "${SLURM_JOB_ID-}" = "$gdask_own" ]; then
	unset SLURM_JOB_ID SLURM_JOBID
	[ -z "$gdask_real" ] || export SLURM_JOB_ID="$gdask_real" SLURM_JOBID="$gdask_real"
fi

# The steps of another job may run where the task's prolog does not exist.
case $gdask_name:${SLURM_TASK_PROLOG-} in
sbatch:*/gdask-task-prolog | salloc:*/gdask-task-prolog)
	unset SLURM_TASK_PROLOG
	[ -z "${SLURM_GDASK_NEXT_PROLOG-}" ] || export SLURM_TASK_PROLOG="$SLURM_GDASK_NEXT_PROLOG"
	;;
esac

[ -n "$gdask_filter" ] || gdask_run "$@"

# The exit code must be the program's, and not that of sed.
exec 3>&1
gdask_status=$({ { (gdask_run "$@") 4>&- && echo 0 >&4 || echo $? >&4; } | sed -E "$gdask_filter" >&3; } 4>&1)
exit "$gdask_status"
