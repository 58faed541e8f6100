package scripts

// Go code calls the shell functions of this folder by name. It uses these constants instead of string literals, so
// that a misspelt name is a compile error, and not a failure on a host in the middle of a command. What a function
// does and which arguments it takes is found in the .sh file that is named above its group.

// The functions of 0-common.sh.
const (
	ReplaceFile = "replace_file"
	Note        = "note"
	Forget      = "forget"
	Lock        = "lock"
	BeginStep   = "begin_step"
	RunDetached = "run_detached"
	Reserve     = "reserve"
	Status      = "status"
)

// The functions of drill.sh.
const (
	SetDrillToken    = "set_drill_token"
	PurgeDrillQueue  = "purge_drill_queue"
	RemoveDrillQueue = "remove_drill_queue"
	SilenceMachine   = "silence_machine"
	KillMachine      = "kill_machine"
)

// The functions of install.sh.
const (
	TryPackage        = "try_package"
	InstallKelpie     = "install_kelpie"
	InstallRedis      = "install_redis"
	PrintRedisSeries  = "print_redis_series"
	CompareRedis      = "compare_redis"
	ConfigureFirst    = "configure_first"
	PrintSettings     = "print_settings"
	CopySettings      = "copy_settings"
	InitRedis         = "init_redis"
	RunRedis          = "run_redis"
	MakeMaster        = "make_master"
	SetMaxmemory      = "set_maxmemory"
	RunNodes          = "run_nodes"
	CheckInstallation = "check_installation"
	PrintVariables    = "print_variables"
)

// The functions of look.sh.
const (
	Look = "look"
)

// The functions of remove.sh.
const (
	TryDrain       = "try_drain"
	RemoveKelpie   = "remove_kelpie"
	PrintLeftovers = "print_leftovers"
)

// The functions of replace.sh.
const (
	CheckGone        = "check_gone"
	BeginReplacement = "begin_replacement"
	EndReplacement   = "end_replacement"
	SetMachines      = "set_machines"
	AwaitKnown       = "await_known"
	ForgetLostNode   = "forget_lost_node"
)

// The functions of report.sh.
const (
	PrintReport = "print_report"
)

// The functions of restart.sh.
const (
	CheckConfig        = "check_config"
	Drain              = "drain"
	Resume             = "resume"
	RestartUnits       = "restart_units"
	RestartMachine     = "restart_machine"
	AwaitReserve       = "await_reserve"
	RestartSilentRedis = "restart_silent_redis"
	AwaitNode          = "await_node"
	Sample             = "sample"
)

// The functions of restore.sh.
const (
	PrintSnapshot  = "print_snapshot"
	LastBackup     = "last_backup"
	CheckBackup    = "check_backup"
	StopUnits      = "stop_units"
	StartUnits     = "start_units"
	SetDataAside   = "set_data_aside"
	RestoreMaster  = "restore_master"
	ResumeRestored = "resume_restored"
	StopOldRedis   = "stop_old_redis"
	StartOldRedis  = "start_old_redis"
	PrintOldData   = "print_old_data"
	LeaveOldRedis  = "leave_old_redis"
)

// The functions of secrets.sh.
const (
	Secrets               = "secrets"
	AwaitMaster           = "await_master"
	MarkDone              = "mark_done"
	PutChange             = "put_change"
	EndChange             = "end_change"
	LogOut                = "log_out"
	AcceptSecrets         = "accept_secrets"
	ReloadTLS             = "reload_tls"
	RenewCertificates     = "renew_certificates"
	RenewNodeCertificates = "renew_node_certificates"
	SignAnew              = "sign_anew"
	DropSecrets           = "drop_secrets"
	AllowOwn              = "allow_own"
	UseOwn                = "use_own"
	RefuseOthers          = "refuse_others"
	SetGossipKey          = "set_gossip_key"
	AwaitGossipKey        = "await_gossip_key"
	SetNode               = "set_node"
	RestartWithoutWaiting = "restart_without_waiting"
	SwitchToTLS           = "switch_to_tls"
	CheckTLS              = "check_tls"
	CloseConnections      = "close_connections"
)

// The functions of tokens.sh.
const (
	AddToken     = "add_token"
	DeleteTokens = "delete_tokens"
)
